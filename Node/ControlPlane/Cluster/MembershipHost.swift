import BaseCrypto
import ClusterMessages
import DataPlane
import Membership
import NodeCore
import PeerRpc
import SlotStore

/// Membership finds which nodes are there and how far away: packets are calls whose answer nobody
/// waits for. Nothing here decides who owns what.
package final class MembershipHost: ClusterPart, @unchecked Sendable {
  private(set) var membership: MembershipEngine?
  private var memberTimer = TimerID.none

  /// A member says that this node was forgotten.
  var onForgotten: () -> Void = {}

  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let clocks: ClockHost

  init(_ local: LocalNode, metadata: MetadataState, roster: Roster, clocks: ClockHost) {
    self.clocks = clocks
    self.metadata = metadata
    self.roster = roster
    super.init(local)
  }

  func beginMembership() {
    guard membership == nil, !isSealed, !status.isAside else { return }
    var effects: [MembershipEffect] = []
    let profile: MembershipProfile =
      switch settings.profile {
      case .local: .local
      case .lan: .lan
      case .wan: .wan
      }
    membership = MembershipEngine(
      me: Member(
        id: own, address: roster.advertised.description,
        incarnation: max(local.incarnation, status.removal.incarnation)),
      profile: profile, seeds: addresses, random: Random.uint64(), at: loop.now.monotonic,
      into: &effects)
    carry(out: effects)
  }

  private var addresses: [String] {
    roster.linked.filter { roster.relays[$0.key]?.forgotten == false }.values.map(\.description)
      .sorted()
  }

  /// Some nodes have other addresses than before.
  func receiveMoves() {
    if isSealed { return }
    var effects: [MembershipEffect] = []
    membership?.receiveSeeds(addresses, into: &effects)
    carry(out: effects)
  }

  /// Before the node listens for others.
  func serveCalls() {
    calls.serve(.packet) { [unowned self] from, bytes, reply in
      // The answer has only the clock, so it need not wait for the cluster's loop. A probe is acknowledged by another packet.
      reply(.success(clocks.answer().encoded()))
      loop.post { [self] in receivePacket(bytes, from: from) }
    }
  }

  /// Ends membership without a word to the others.
  func abandon() {
    loop.cancel(memberTimer)
    membership = nil
  }

  private func receivePacket(_ bytes: [UInt8], from sender: NodeID) {
    guard let packet = MemberPacket(bytes), packet.sender.id == sender, !isSealed else { return }
    roster.noteAddress(packet.sender)
    var effects: [MembershipEffect] = []
    membership?.receive(packet, at: loop.now.monotonic, into: &effects)
    carry(out: effects)
  }

  private func memberTick() {
    var effects: [MembershipEffect] = []
    membership?.receiveTick(at: loop.now.monotonic, into: &effects)
    carry(out: effects)
  }

  /// An operator's word that a node will not come back.
  func forgetMember(_ id: NodeID) {
    var effects: [MembershipEffect] = []
    _ = membership?.forget(id, at: loop.now.monotonic, into: &effects)
    carry(out: effects)
  }

  /// Says good-bye to the others, so that they need not find out by themselves.
  func leave() {
    var effects: [MembershipEffect] = []
    membership?.leave(at: loop.now.monotonic, into: &effects)
    for case .send(let address, let packet) in effects { send(packet, to: address) }
    loop.cancel(memberTimer)
  }

  private func carry(out effects: [MembershipEffect]) {
    loop.assertCurrent()
    for effect in effects {
      switch effect {
      case .send(let address, let packet): send(packet, to: address)
      case .changed(let member): receiveChanged(member)
      case .refuted(let incarnation): keep(incarnation)
      case .twin(let other):
        if local.silence.isNews("twin", at: loop.now.monotonic) {
          node.log.error(
            "another node has this node's id: one of them runs on a copy of the other's data or certificate",
            ["id": .of(other.id), "address": .of(other.address)])
        }
      case .forgotten:
        onForgotten()
      case .left: break
      case .wake(let at):
        loop.cancel(memberTimer)
        let wait = max(0, (at - loop.now.monotonic).nanoseconds)
        memberTimer = loop.schedule(after: Interval(nanoseconds: wait)) { [unowned self] in
          if !isSealed { memberTick() }
        }
      }
    }
  }

  private func send(_ packet: MemberPacket, to address: String) {
    // A member goes by its name also where somebody gave another address for it.
    let id =
      roster.linked.first { $0.value.description == address }?.key
      ?? membership?.members.first { $0.address == address }?.id
    // A node that is not in the list yet gets word by others.
    guard let id, roster.linked[id] != nil else { return }
    let times = status.removal.timesTaken
    let asked = loop.now.monotonic
    calls.ask(id, .packet, packet.encoded, timeout: .seconds(2)) { [self] result in
      if case .success(let bytes) = result { clocks.receive(bytes, from: id, asked: asked) }
      guard case .failure(let fault) = result, fault.code == .forbidden, !isSealed else { return }
      // The list of the node that refuses may be behind: the host of the metadata is asked, and
      // only without its answer the refusal counts.
      status.removal.receiveWord("\(roster.name(of: id)): \(fault)", sentAfter: times)
    }
  }

  private func receiveChanged(_ member: Member) {
    let name = roster.relays[member.id]?.name ?? "\(member.id)"
    switch member.state {
    case .suspect: node.log.info("a node is suspected", ["peer": .of(name)])
    case .dead: node.log.warn("a node does not answer", ["peer": .of(name)])
    case .alive: node.log.info("a node is up", ["peer": .of(name)])
    case .left: node.log.info("a node has left", ["peer": .of(name)])
    case .forgotten: node.log.info("a node was forgotten", ["peer": .of(name)])
    }
    refreshStanding()
  }

  /// Publishes the nodes and their states for other threads.
  func refreshStanding() {
    loop.assertCurrent()
    var states: [NodeID: MemberState] = [:]
    var trips: [NodeID: (least: Int64, median: Int64)] = [:]
    var distances: [NodeID: Interval] = [:]
    for id in roster.relays.keys {
      guard let membership, let member = membership.member(id) else {
        continue
      }
      states[id] = member.state
      if let trip = membership.roundTrip(to: id), let least = trip.least, let median = trip.median {
        trips[id] = (least.nanoseconds, median.nanoseconds)
        distances[id] = trip.recent
      }
    }
    local.links.roundTrips.value = distances
    let relays = roster.relays
    let host = roster.host
    let difference = clocks.machines.largest(at: loop.now.monotonic)
    standing.change {
      $0.nodes = relays
      $0.members = states
      $0.roundTrips = trips
      $0.host = host
      $0.detours = roster.detoured.count
      $0.backend = metadata.backend
      $0.clockDifference = difference
    }
  }

  func keep(_ incarnation: UInt64) {
    let identity = ClusterRows.Identity(
      node: own, incarnation: incarnation, cluster: local.clusterName)
    let rows = rows
    node.store.upkeep { [node] _ in
      do throws(Fault) {
        try rows.keep(identity)
      } catch {
        node.log.warn("cannot persist the incarnation", ["why": .of(error)])
      }
    }
  }
}
