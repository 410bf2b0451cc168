import ClusterMessages
package import ManagedTls
package import NodeCore
import PeerRpc

/// The exchange changes a managed cluster's `KeyRoster`, and sends it to each node that is not known to have the same.
/// Nodes that agree send nothing. Any thread may call the exchange; it waits for the disk and answers on a loop of its own.
package final class RosterExchange: @unchecked Sendable {
  package typealias Done = @Sendable (Result<KeyRoster, Fault>) -> Void
  /// A change is answered after this time even if a node has not confirmed it.
  private static let pushTimeout: Interval = .seconds(2)
  /// A start waits this long for nodes that neither answer nor refuse the connection.
  private static let startTimeout: Interval = .seconds(2)

  package let store: RosterStore
  private unowned let local: LocalNode
  private let loop: EventLoop
  /// The table has the roster that each node has shown last.
  private let shown: Lock<[NodeID: KeyRoster]> = Lock([:])
  /// A periodic call to these nodes is under way.
  @LoopBound private var asked: Set<NodeID>
  /// The audit log has the changes up to this roster.
  @LoopBound private var audited: KeyRoster
  @LoopBound private var silence: Silence

  /// Returns nil in a cluster that is not managed.
  init?(_ local: LocalNode) throws(Fault) {
    guard let store = local.keyRoster else { return nil }
    self.local = local
    self.store = store
    do {
      loop = try EventLoop.start(index: local.node.shardCount + 9, name: "roster")
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    _asked = LoopBound([], on: loop)
    _audited = LoopBound(store.roster, on: loop)
    _silence = LoopBound(Silence(), on: loop)
    local.calls.serve(ClusterService.mergeRoster) { [unowned self] request, from, reply in
      loop.post { [self] in
        reply(receive(request, from: from).map { ClusterKeyRoster(content: $0.encoded) })
      }
    }
  }

  func start() { loop.post { [self] in everySecond() } }

  func stop() {
    loop.stop()
    loop.join()
  }

  // MARK: changes

  /// Persists an edit, and sends the result to the nodes that answer.
  package func change(
    _ edit: @escaping @Sendable (inout KeyRoster) throws(Fault) -> Void, done: @escaping Done
  ) {
    loop.post { [self] in
      do throws(Fault) { try store.change(edit) } catch { return done(.failure(error)) }
      audit()
      let roster: KeyRoster = store.roster
      gather(outdated(by: roster)) { peer, end in
        send(roster, to: peer, timeout: Self.pushTimeout) { end(peer) }
      } then: { [store] (_: [NodeID]) in
        done(.success(store.roster))
      }
    }
  }

  /// Returns whether a node is known to refuse all keys that this roster has evicted.
  package func hasEvictions(_ node: NodeID, of roster: KeyRoster) -> Bool {
    node == local.own || roster.evictions == 0
      || shown.withLock { $0[node] }?.hasEvictions(of: roster) == true
  }

  /// Collects the rosters of the nodes at these addresses, and merges them together. Blocks, so do not call it on a loop.
  func catchUp(at places: [HostPort], _ goOn: () -> Bool) {
    let request: ClusterKeyRoster = ClusterKeyRoster(content: store.roster.encoded)
    let answers: Guarded<[NodeID: ClusterKeyRoster]> = Guarded([:])
    let pending: Guarded<Int> = Guarded(places.count)
    local.loop.post { [calls = local.calls] in
      for place in places {
        calls.ask(at: place, ClusterService.mergeRoster, request, timeout: Self.startTimeout) {
          result, peer in
          if case .success(let answer) = result, let peer { answers.change { $0[peer] = answer } }
          pending.change { $0 -= 1 }
        }
      }
    }
    waitUntil(Self.startTimeout) { pending.value == 0 || !goOn() }
    local.loop.post { [calls = local.calls] in calls.leaveStrangers() }
    let rosters: [NodeID: KeyRoster] = answers.value.compactMapValues {
      try? KeyRoster(decoding: $0.content)
    }
    do throws(Fault) {
      try store.change { $0.merge(answers: rosters) }
    } catch {
      local.node.log.error("cannot merge the rosters of other nodes", ["why": .of(error)])
    }
  }

  // MARK: on the loop

  private func everySecond() {
    audit()
    let roster: KeyRoster = store.roster
    for peer in outdated(by: roster) where asked.insert(peer).inserted {
      send(roster, to: peer, timeout: local.callTimeout) { [self] in asked.remove(peer) }
    }
    loop.schedule(after: .seconds(1)) { [unowned self] in everySecond() }
  }

  /// A roster goes only to nodes that it admits, so a CA's key never reaches a node that was evicted before the key was made.
  private func outdated(by roster: KeyRoster) -> [NodeID] {
    let known: [NodeID: KeyRoster] = shown.withLock { $0 }
    return roster.admitted.map(\.node).filter { $0 != local.own && known[$0] != roster }
  }

  private func send(
    _ roster: KeyRoster, to peer: NodeID, timeout: Interval, _ done: @escaping @Sendable () -> Void
  ) {
    let request: ClusterKeyRoster = ClusterKeyRoster(content: roster.encoded)
    local.calls.call(peer, ClusterService.mergeRoster, request, timeout: timeout, on: loop) {
      [self] result in
      if case .success(let answer) = result { _ = receive(answer, from: peer) }
      done()
    }
  }

  private func receive(_ message: ClusterKeyRoster, from peer: NodeID) -> Result<KeyRoster, Fault> {
    do throws(Fault) {
      let theirs: KeyRoster = try KeyRoster(decoding: message.content)
      let merged: KeyRoster = try store.change { roster throws(Fault) in
        try roster.merge(theirs, from: peer)
      }.new
      // Equal rosters share their memory.
      shown.withLock { $0[peer] = theirs == merged ? merged : theirs }
      audit()
      return .success(merged)
    } catch {
      if error.code != .draining, silence.isNews("\(peer)", at: loop.now.monotonic) {
        local.node.log.error(
          "cannot merge the roster of another node", ["peer": .of("\(peer)"), "why": .of(error)])
      }
      return .failure(error)
    }
  }

  /// Every node records each change of trust, since the log of a stolen node is gone.
  private func audit() {
    let roster: KeyRoster = store.roster
    if roster == audited { return }
    for member in roster.members where audited.member(key: member.key)?.status != member.status {
      record(
        "roster.key", member.name, "\(member.status)",
        [.text("node_id", "\(member.node)"), .text("fingerprint", Text.hex(member.key))])
    }
    if roster.stage != audited.stage {
      record(
        "roster.ca", Text.hex(roster.stage.fingerprint), "\(roster.stage.phase)",
        [.text("generation", "\(roster.stage.generation)")])
    }
    audited = roster
  }

  private func record(_ action: String, _ subject: String, _ state: String, _ more: [AuditValue]) {
    local.node.log.info(
      "the roster has changed", ["what": .of(action), "which": .of(subject), "state": .of(state)])
    local.node.audit.record(
      AuditEntry(
        actor: "node", action: action, subject: subject, outcome: "done",
        values: [.text("state", state)] + more))
  }
}
