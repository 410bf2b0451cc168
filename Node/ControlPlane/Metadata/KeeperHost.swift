import BaseCrypto
import ClusterMessages
import Etcd
import Membership
import NodeCore
import PeerRpc

/// A node with a `RingKeeper` passes the keeper's changes on: to the rest of this node, and to the other nodes.
final class KeeperHost: ClusterPart, @unchecked Sendable {
  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let members: MembershipHost
  private unowned let maps: MapReceiver
  private unowned let removal: Removal
  private unowned let admission: Admission

  init(
    _ local: LocalNode, metadata: MetadataState, roster: Roster, members: MembershipHost,
    maps: MapReceiver, removal: Removal, admission: Admission
  ) {
    self.metadata = metadata
    self.roster = roster
    self.members = members
    self.maps = maps
    self.removal = removal
    self.admission = admission
    super.init(local)
  }

  private var keeper: RingKeeper? { metadata.keeper }

  /// Hosts what is on this node's disk, with what others have that is newer, and shows itself in it.
  func takeUpMetadata(_ newer: ClusterState?, _ done: @escaping () -> Void) {
    let keeper: RingKeeper
    do throws(Fault) {
      let store = try EmbeddedMetadata(store: node.store, loop: loop, log: node.log)
      let unplanned = RingLedger(current: RingMap(slotBits: maps.newest.slotBits))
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
      maps.adopt(keeper.now.etcd)
      if metadata.hasMoved { return done() }
      keeper.change({ draft throws(Fault) in
        if let newer { try draft.take(newer) }
        if draft.founding == 0 { draft.founding = Random.uint64() | 1 }
      }) { [self] result in
        if case .failure(let fault) = result {
          standing.change { $0.fault = fault }
          return done()
        }
        if metadata.hasMoved { return done() }
        install(keeper)
        status.noteJoined()
        let before = maps.newest
        receiveChange()
        push(since: before, withNodes: true)
        admission.showSelf()
        done()
      }
    }
  }

  /// Has this node's keeper read and change the metadata in this etcd.
  func shareMetadata(in store: EtcdStore, id: UInt64) {
    if keeper == nil {
      var known = RingKeeper.Draft(ledger: RingLedger(current: maps.newest), relays: roster.relays)
      for id in roster.relays.keys { known.relays[id]?.load = nil }
      install(RingKeeper(store: store, loop: loop, own: own, known: known))
    }
    keeper?.refusal = { [unowned self] in
      if status.isAside { return Fault(.unavailable, "another node has the identity of this one") }
      return status.isForgotten ? Fault(.unavailable, removal.forgottenText) : nil
    }
    store.client = keeper
    keeper?.use(store, id: id)
    members.refreshStanding()
  }

  private func install(_ keeper: RingKeeper) {
    keeper.allowsPrivateSlots = settings.allowsPrivateSlots
    metadata.keeper = keeper
    keeper.onChange = { [unowned self] in receiveChange() }
    keeper.onWritten = { [unowned self, unowned keeper] before in
      push(
        since: before.ledger.current,
        withNodes: before.relays != keeper.now.relays || before.founding != roster.founding)
    }
  }

  /// Has this node go by the keeper's state.
  private func receiveChange() {
    guard let keeper, !isSealed else { return }
    // Another node's push may have been faster than the watch.
    if !keeper.isShared || keeper.directory >= roster.directory { takeNodes(of: keeper) }
    roster.receive(keeper.now.intent)
    maps.receive(keeper.now.ledger.current)
    maps.adopt(keeper.now.etcd)
  }

  private func takeNodes(of keeper: RingKeeper) {
    roster.receive(from: keeper)
    guard keeper.isShared else { return }
    for (id, relay) in keeper.now.relays where relay.forgotten {
      if id == own {
        removal.withdraw("the metadata")
      } else if let member = members.membership?.member(id), member.state != .forgotten {
        members.forgetMember(id)
      }
    }
  }

  /// Tells all nodes of a change made here. With etcd this reaches nodes whose watch hangs on a member that has just died.
  private func push(since before: RingMap, withNodes: Bool) {
    guard let map = keeper?.now.ledger.current, map.revision != before.revision || withNodes
    else { return }
    var state = ClusterState(
      host: own.value, directory: roster.directory, founding: roster.founding, etcd: metadata.record
    )
    if map.revision != before.revision {
      if before.version > 0 {
        state.set(map, since: before)
      } else {
        state.set(map)
      }
    }
    if withNodes { state.relays = roster.sorted }
    for id in roster.linked.keys {
      calls.ask(
        id, ClusterService.push, ClusterPushRequest(state: state), timeout: local.callTimeout
      ) { _ in }
    }
  }
}
