import Base
import BaseCrypto
import ClusterMessages
import Codec
import Etcd
import Loop
import Membership
import Report
import Ring

// A node with a `RingKeeper` passes the keeper's changes on: to the rest of this node, and to the other nodes.
extension ClusterHost {
  /// Becomes the host of the metadata with the first map, of this node alone.
  func found(_ done: @escaping (Fault?) -> Void) {
    node.log.info("founding a cluster", ["cluster": .of(cluster)])
    loop.cancel(start.timer)
    host = own
    keepState()
    takeUpMetadata(nil) { done(nil) }
  }

  /// Hosts what is on this node's disk, with what others have that is newer, and shows itself in it.
  func takeUpMetadata(_ newer: ClusterState?, _ done: @escaping () -> Void) {
    let keeper: RingKeeper
    do throws(Fault) {
      let store = try EmbeddedMetadata(store: node.store, loop: loop, log: node.log)
      let unplanned = RingLedger(current: RingMap(slotBits: newest.slotBits))
      keeper = RingKeeper(
        store: store, loop: loop, own: own, known: RingKeeper.Draft(ledger: unplanned))
      store.client = keeper
    } catch {
      standing.change { $0.fault = error }
      return done()
    }
    keeper.load { [self] fault in
      if let fault {
        standing.change { $0.fault = fault }
        return done()
      }
      // A move was committed before this node could write down its record.
      etcd.adopt(keeper.now.etcd)
      if usesEtcd { return done() }
      keeper.change({ draft throws(Fault) in
        if let newer { try draft.take(newer) }
        if draft.founding == 0 { draft.founding = Random.uint64() | 1 }
      }) { [self] result in
        if case .failure(let fault) = result {
          standing.change { $0.fault = fault }
          return done()
        }
        if usesEtcd { return done() }
        install(keeper)
        hasJoined = true
        let before = newest
        receiveKept()
        push(since: before, withNodes: true)
        showSelf()
        done()
      }
    }
  }

  /// Has this node's keeper read and change the metadata in this etcd.
  func shareMetadata(in store: EtcdStore, id: UInt64) {
    if keeper == nil {
      var known = RingKeeper.Draft(ledger: RingLedger(current: newest), relays: relays)
      for id in relays.keys { known.relays[id]?.load = nil }
      install(RingKeeper(store: store, loop: loop, own: own, known: known))
    }
    keeper?.refusal = { [unowned self] in
      if proof.isAside { return Fault(.unavailable, "another node has the identity of this one") }
      return exile.isOn ? Fault(.unavailable, forgottenText) : nil
    }
    store.client = keeper
    keeper?.use(store, id: id)
    refreshStanding()
  }

  private func install(_ keeper: RingKeeper) {
    self.keeper = keeper
    keeper.onChange = { [unowned self] in receiveKept() }
    keeper.onWritten = { [unowned self, unowned keeper] before in
      push(
        since: before.ledger.current,
        withNodes: before.relays != keeper.now.relays || before.founding != founding)
    }
  }

  /// Shows this node in its own list: the host of the metadata has nobody else to tell where it is.
  func showSelf() {
    guard let keeper, !isSealed, joins.isEmpty, !isJoining else { return }
    var me = shown()
    me.load = nil
    if keeper.now.relays[own]?.encoded() == me.encoded() { return }
    joins.append(
      PendingJoin(relay: me, request: nil) { [self] result in
        // Without a map there is nothing to serve by.
        guard case .failure(let fault) = result, newest.version == 0 else { return }
        standing.change { $0.fault = fault }
      })
    advanceJoins()
  }

  /// Has this node go by the keeper's state.
  private func receiveKept() {
    guard let keeper, !isSealed else { return }
    // Another node's push may have been faster than the watch.
    if !keeper.isShared || keeper.directory >= directory { takeNodes(of: keeper) }
    receive(keeper.now.ledger.current)
    etcd.adopt(keeper.now.etcd)
  }

  private func takeNodes(of keeper: RingKeeper) {
    let isNewDirectory = keeper.directory != directory || keeper.now.founding != founding
    directory = keeper.directory
    founding = keeper.now.founding
    var next = keeper.now.relays
    for id in next.keys { next[id]?.load = relays[id]?.load }
    replace(next)
    if isNewDirectory {
      keepState()
      tellPeers()
    }
    guard keeper.isShared else { return }
    for (id, relay) in next where relay.forgotten {
      if id == own {
        withdraw("the metadata")
      } else if let member = membership?.member(id), member.state != .forgotten {
        forgetMember(id)
      }
    }
  }

  /// Tells all nodes of a change made here. With etcd this reaches nodes whose watch hangs on a member that has just died.
  private func push(since before: RingMap, withNodes: Bool) {
    guard let map = keeper?.now.ledger.current, map.revision != before.revision || withNodes
    else { return }
    var state = ClusterState(etcd: etcd.record)
    state.host = own.value
    state.directory = directory
    state.founding = founding
    if map.revision != before.revision {
      if before.version > 0 {
        state.change = map.encodedChanges(since: before)
      } else {
        state.map = map.encoded
      }
    }
    if withNodes { state.relays = relays.values.sorted { $0.nodeID < $1.nodeID } }
    let bytes = ClusterPushRequest(state: state).encoded()
    for id in linked.keys { calls.ask(id, "Push", bytes, timeout: patience) { _ in } }
  }
}
