import Base
import ClusterMessages
import Codec
import Loop
import Report
import Ring
import Settings

// A node that is put back from a backup takes the newest map of the other nodes before it serves:
// they know what the cluster agreed on since. By its own map it would take slots for its own that
// others have by now.
extension ClusterHost {
  /// Before the node listens for others.
  func serveKnown() {
    calls.serve("Known") { [unowned self] _, _, reply in
      loop.post { [self] in
        var state = ClusterState()
        state.host = host.value
        state.directory = directory
        state.etcd = etcd.record
        if newest.version > 0 { state.map = newest.encoded }
        state.relays = relays.values.sorted { $0.nodeID < $1.nodeID }.map {
          var bare = $0
          bare.load = nil
          return bare
        }
        reply(.success(state.encoded()))
      }
    }
  }

  /// Asks a node what it knows, and goes by that where it is newer. From any thread; `done` on the cluster's loop, once it is
  /// on disk here. `unimplemented`: an older version.
  func catchUp(_ peer: NodeID, _ done: @escaping @Sendable (Result<Void, Fault>) -> Void) {
    loop.post { [self] in
      calls.ask(peer, "Known", [], timeout: .seconds(2)) { [self] result in
        switch result {
        case .failure(let fault): done(.failure(fault))
        case .success(let bytes):
          guard let state = try? ClusterState(decoding: bytes) else {
            return done(.failure(Fault(.internal, "what node \(peer) knows cannot be read")))
          }
          adopt(state, done)
        }
      }
    }
  }

  /// A node goes by a newer map than there is at its host, which is here: this disk was put back from before that.
  func catchUp(with relay: ClusterRelay, _ reply: @escaping ClusterCalls.Reply) {
    let peer = NodeID(relay.nodeID)
    if let address = HostPort(relay.address), address.isNumeric { calls.setAddress(peer, address) }
    catchUp(peer) { [name] _ in
      reply(
        .failure(Fault(.unavailable, "\(name) was put back from a backup, and takes the newer map"))
      )
    }
  }

  private func adopt(
    _ state: ClusterState, _ done: @escaping @Sendable (Result<Void, Fault>) -> Void
  ) {
    etcd.adopt(state.etcd)
    guard !state.map.isEmpty, let map = try? RingMap(state.map), map.revision > newest.revision
    else { return waitForKept(newest.revision, done) }
    node.log.info(
      "another node has a newer map",
      ["revision": .of(map.revision), "instead_of": .of(newest.revision)])
    guard let keeper, hostsMetadata else {
      receive(map)
      return waitForKept(map.revision, done)
    }
    keeper.change({ draft in
      // The staged change was for another map.
      if draft.ledger.receive(map) { draft.ledger.discard() }
      for relay in state.relays where relay.nodeID != 0 && NodeID(relay.nodeID) != self.own {
        let known = draft.relays[NodeID(relay.nodeID)]
        if relay.forgotten || relay.incarnation >= known?.incarnation ?? 0 {
          draft.relays[NodeID(relay.nodeID)] = relay
        }
      }
    }) { [self] result in
      if case .failure(let fault) = result { return done(.failure(fault)) }
      waitForKept(map.revision, done)
    }
  }

  /// Until this node goes by a map of that revision or a newer one.
  private func waitForKept(
    _ revision: UInt64, _ done: @escaping @Sendable (Result<Void, Fault>) -> Void
  ) {
    if map.value.revision >= revision { return done(.success(())) }
    if isSealed { return done(.failure(Fault(.draining))) }
    loop.schedule(after: .milliseconds(5)) { [self] in waitForKept(revision, done) }
  }

  /// Serves the restored slots. `taken`: a base of other nodes that the slots' own must pass first.
  func serveRestored(above taken: UInt64?) {
    if isSealed { return }
    do throws(Fault) {
      if let taken {
        try node.note(highest: taken)
        // Copies that an owner has claimed get that owner's base.
        let slots = SlotLossRows.everySlot.filter { slot in
          byMap(slot) == own || self.slots?.isUnclaimedAfterRestore(slot) == true
        }
        try plane.receiveLoss(of: slots, why: .restored)
      }
    } catch {
      node.log.error("cannot record the loss of the restored slots", ["why": .of(error)])
      loop.schedule(after: .seconds(1)) { [self] in serveRestored(above: taken) }
      return
    }
    node.readiness.setRestored(nil)
    if !exile.isOn, proof.phase == .proved {
      gate.restore(owning: { [self] in byMap($0) == own })
    }
  }

  /// Whether the data directory may lack what this node has heard since `time`: it is empty or doubted, or has replaced a lost
  /// one and has no data from before.
  func mayHaveLostData(since time: Instant) -> Bool {
    if dataDirectory.isNew || proof.phase == .held || proof.isRenewed { return true }
    let firstUse = node.dataAge.since
    return dataDirectory.losses > 0 && (firstUse == .zero || firstUse > time)
  }
}
