internal import AgentStore
internal import Base
internal import BaseCrypto
internal import Loop
internal import P2P
internal import Report
internal import Tasks

/// The rows of the task engine on their disk. A thread of its own writes, so that the loop never waits for a disk.
final class TaskStore: Sendable {
  private struct Job: Sendable {
    var changes: [AgentStore.Change]
    var done: @Sendable (Fault?) -> Void
  }
  private let store: AgentStore
  private let jobs = Handoff<Job>()
  private let writer: WorkerThread

  init(directory: String) throws(Fault) {
    let store = try AgentStore(directory: directory)
    self.store = store
    writer = WorkerThread(named: "tasks") { [jobs] in
      while case .element(let job) = jobs.take() {
        do throws(Fault) {
          try store.write(job.changes)
          job.done(nil)
        } catch {
          job.done(error)
        }
      }
    }
  }

  /// Hands every row that was kept to `take`.
  func load(_ take: (String, [UInt8]) -> Void) throws(Fault) {
    for name in try store.names(.task) {
      guard let value = try store.value(.task, name) else { continue }
      take(name, unsafe value.withUnsafeBytes { unsafe [UInt8]($0) })
    }
  }

  /// What stays known of a peer. The raw value begins a row's name.
  enum Fact: String, Sendable {
    case places = "a/"
    case card = "c/"
    /// The card of the program that served last at this daemon.
    case servedCard = "s/"
  }

  /// Hands over what is known of each peer.
  func load(_ fact: Fact, _ take: (PeerID, [UInt8]) -> Void) throws(Fault) {
    for name in try store.names(.peer, prefix: fact.rawValue) {
      guard let peer = try? PeerID(String(name.dropFirst(fact.rawValue.count))),
        let value = try store.value(.peer, name)
      else { continue }
      take(peer, unsafe value.withUnsafeBytes { unsafe [UInt8]($0) })
    }
  }

  /// Keeps it, soon; nil: forgets it. When that fails, only a connection comes later.
  func keep(_ fact: Fact, of peer: PeerID, _ value: [UInt8]?) {
    let name = fact.rawValue + peer.description
    let change = value.map { AgentStore.Change.put(.peer, name, Secret($0)) }
    jobs.put(Job(changes: [change ?? .delete(.peer, name)]) { _ in })
  }

  /// Writes all rows or none. `done` is called on the writer's thread.
  func write(_ rows: [TaskRow], _ done: @escaping @Sendable (Fault?) -> Void) {
    // Of several changes to a row, the last one counts.
    var last: [String: Int] = [:]
    for (at, row) in rows.enumerated() { last[row.name] = at }
    let changes = rows.enumerated().compactMap { at, row -> AgentStore.Change? in
      guard last[row.name] == at else { return nil }
      return row.value.map { .put(.task, row.name, Secret($0)) } ?? .delete(.task, row.name)
    }
    jobs.put(Job(changes: changes, done: done))
  }

  /// Waits until everything is written, and gives the directory back.
  func close() {
    jobs.end()
    writer.join()
    store.end()
  }
}
