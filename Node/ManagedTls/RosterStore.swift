package import Base
package import BaseCrypto
internal import Report

/// The store has a running node's roster. A change is on disk before anybody sees it. Any thread may use the store.
package final class RosterStore: Sendable {
  package let directory: CertificateDirectory
  package let ownKey: [UInt8]
  private let current: Lock<KeyRoster>
  /// Writers hold this lock while the disk works, so that handshakes do not wait for the disk.
  private let isClosed: Lock<Bool> = Lock(false)
  private let observers: Lock<[@Sendable () -> Void]> = Lock([])

  /// Returns nil for a directory that is not managed. The process must hold the data directory.
  package init?(_ directory: CertificateDirectory) throws(Fault) {
    guard directory.isManaged else { return nil }
    let roster: KeyRoster = try directory.roster()
    self.directory = directory
    ownKey = try directory.member(of: roster).key
    current = Lock(roster)
  }

  package var roster: KeyRoster { current.withLock { $0 } }

  package func admits(_ peer: Certificate) -> Bool { roster.admits(peer) }

  /// Calls `observer` after each change, on the thread that made it.
  package func observe(_ observer: @escaping @Sendable () -> Void) {
    observers.withLock { $0.append(observer) }
  }

  /// Applies an edit, and blocks until its result is durable. A fault leaves the roster as it was.
  @discardableResult
  package func change(
    _ edit: (inout KeyRoster) throws(Fault) -> Void
  ) throws(Fault) -> (old: KeyRoster, new: KeyRoster) {
    let result: Result<(old: KeyRoster, new: KeyRoster), Fault> = isClosed.withLock { isClosed in
      Result { () throws(Fault) in
        if isClosed { throw Fault(.draining) }
        let old: KeyRoster = roster
        var new: KeyRoster = old
        try edit(&new)
        if new != old { try directory.write(new) }
        current.withLock { $0 = new }
        return (old, new)
      }
    }
    let (old, new) = try result.get()
    if new != old {
      for observer in observers.withLock({ $0 }) { observer() }
    }
    return (old, new)
  }

  /// Adds hosts at which agents reach this node.
  package func add(hosts: [String]) throws(Fault) {
    try change { roster throws(Fault) in
      guard let own = roster.member(key: ownKey) else { return }
      try roster.admit(KeyRoster.Member(key: ownKey, node: own.node, name: own.name, hosts: hosts))
    }
  }

  /// Refuses all further changes, because another process is about to get the directory.
  package func close() {
    isClosed.withLock { $0 = true }
    observers.withLock { $0 = [] }
  }
}
