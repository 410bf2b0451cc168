import NodeCore
import PeerRpc

/// The addresses of `cluster.seeds`. A host name stands for all its addresses, as a headless service's does.
final class Seeds: ClusterPart, @unchecked Sendable {
  /// The last answer for each name, without this node's own addresses.
  private var found: [HostPort: Result<[HostPort], SocketError>] = [:]
  /// The names that are being looked up.
  private var pending: Set<HostPort> = []
  private var waiters: [() -> Void] = []
  private var timer = TimerID.none

  private unowned let roster: Roster

  init(_ local: LocalNode, roster: Roster) {
    self.roster = roster
    super.init(local)
  }

  private var others: [HostPort] {
    settings.seeds.filter { $0 != roster.advertised && $0 != settings.listen }
  }

  /// No node but this one is named.
  var isEmpty: Bool { others.isEmpty }
  var hasNames: Bool { others.contains { !$0.isNumeric } }

  /// As of the last `refresh`, each once.
  var addresses: [HostPort] {
    var seen: Set<HostPort> = []
    return others.flatMap { $0.isNumeric ? [$0] : (try? found[$0]?.get()) ?? [] }
      .filter { seen.insert($0).inserted }
  }

  /// The reason why a name leads to no other node.
  var failure: String? {
    for seed in others where !seed.isNumeric {
      switch found[seed] {
      case nil: return "looking up \(seed.host): no answer yet"
      case .failure(let error): return error.description
      case .success(let all): if all.isEmpty { return "\(seed.host) names this node only" }
      }
    }
    return nil
  }

  /// Looks the names up again. `done` does not wait for a slow name server, whose answer counts when it comes.
  func refresh(_ done: @escaping () -> Void = {}) {
    loop.assertCurrent()
    guard hasNames else { return done() }
    if waiters.isEmpty {
      timer = loop.schedule(after: NodeLimits.seedLookupWait) { [unowned self] in release() }
    }
    waiters.append(done)
    for seed in others where !seed.isNumeric && pending.insert(seed).inserted {
      NameLookup.find(seed.host, on: loop) { [weak self] in self?.receive($0, for: seed) }
    }
  }

  private func receive(_ answer: NameLookup.Answer, for seed: HostPort) {
    let listen = settings.listen
    let own = seed.port != listen.port ? [] : listen.isWildcard ? ownAddresses() : [listen.host]
    let before = addresses
    found[seed] = answer.map { hosts in
      hosts.filter { !own.contains($0) }.sorted().map { HostPort(host: $0, port: seed.port) }
    }
    for gone in Set(before).subtracting(addresses) { calls.leaveStranger(at: gone) }
    pending.remove(seed)
    if pending.isEmpty { release() }
  }

  private func release() {
    loop.cancel(timer)
    let due = waiters
    waiters = []
    for done in due where !isSealed { done() }
  }
}
