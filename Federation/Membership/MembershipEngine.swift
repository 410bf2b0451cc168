public import Base

/// An order of membership to its host; carried out in the order given.
public enum MembershipEffect: Hashable, Sendable {
  /// Send it. A link to `address` may be used, or a datagram; nothing tells whether it arrived.
  case send(to: String, MemberPacket)
  /// A member changed as this node believes it to be: it is new, or its state, incarnation or address is another. Forgotten
  /// members come a last time.
  case changed(Member)
  /// This node contradicted a claim about itself, and has this incarnation now. Kept over a restart it saves a round of
  /// contradiction; nothing depends on it.
  case refuted(incarnation: UInt64)
  /// Another node has this member's id and incarnation at another address: one of them is a copy of the other's data.
  case twin(Member)
  /// Leaving is told; the node may go.
  case left
  /// An operator had this node forgotten: it is no member, sends nothing, and starts again only as a new engine, with
  /// an incarnation above the one that `me` has by then.
  case forgotten
  /// Call `receiveTick` at this time at the latest.
  case wake(Instant)
}

/// Finds out which members are there, and how far away: SWIM (Das et al., 2002) with suspicion, incarnations and Lifeguard's
/// local health (arXiv 1707.00788). It decides nothing about ownership.
///
/// In each interval one member is pinged; without an answer others are asked to ping it; without theirs it is suspected, and,
/// unless it contradicts by a higher incarnation, dead when the suspicion has lasted. Updates ride on packets, each so often
/// that everybody hears of it. The dead are tried now and then, so that a partition heals. The belief about a member only
/// grows, by (incarnation, state), so all nodes come to believe the same.
public struct MembershipEngine: Sendable {
  public enum Phase: Hashable, Sendable {
    case member
    case leaving
    case ended
  }

  /// Another member.
  struct Peer: Sendable {
    var member: Member
    var since: Instant
    var roundTrip = RoundTrip()
    /// Members that suspect this one; the first of them has started the suspicion.
    var suspectors: [NodeID] = []
    /// When the member's own last packet has arrived.
    var heardAt: Instant?
  }

  struct Probe: Sendable {
    var target: NodeID
    var sequence: UInt32
    var sentAt: Instant
    /// When others are asked to ping the target, too.
    var askAt: Instant
    var endsAt: Instant
    var asked = 0
    var nacks = 0
    var isAsked = false
  }

  /// A ping made for another.
  struct Errand: Sendable {
    var from: NodeID
    var address: String
    var theirs: UInt32
    /// When the asking member is told that there is no answer yet.
    var nackAt: Instant
    var endsAt: Instant
    var isNacked = false
  }

  public private(set) var me: Member
  public let profile: MembershipProfile
  public private(set) var phase = Phase.member
  /// 0: healthy, to `Limits.memberHealth`: this node misses packets that others do not. Stretches its intervals.
  public internal(set) var localHealth = 0

  private(set) var seeds: [String]
  var peers: [NodeID: Peer] = [:]
  var gossip = GossipQueue()
  var random: MemberRandom
  var probe: Probe?
  var errands: [UInt32: Errand] = [:]
  var sequence: UInt32 = 0
  /// The members still to be pinged in this round.
  var round: [NodeID] = []
  var nextProbe: Instant
  var nextGossip: Instant
  var nextSync: Instant
  var nextReconnect: Instant
  private var leavesAt: Instant?
  private var expected: Instant
  /// Until this time, a packet may have waited for the end of this node's stall.
  private var backlogEndsAt: Instant

  /// `me`: alive, with the incarnation to begin with: above the last one kept (a node that was forgotten comes back by that
  /// alone), and above any that others may remember of a life that the data directory does not know: the clock's milliseconds,
  /// say. `seeds`: addresses of members, at most `Limits.memberSeeds` are used. `random`: any number, another for each start.
  public init(
    me: Member, profile: MembershipProfile, seeds: [String], random: UInt64, at now: Instant,
    into effects: inout [MembershipEffect]
  ) {
    invariant(me.problem == nil && me.state == .alive, "\(me) cannot be a member")
    self.me = me
    self.profile = profile
    self.seeds = Array(seeds.filter { $0 != me.address }.prefix(Limits.memberSeeds))
    self.random = MemberRandom(seed: random ^ me.id.value)
    nextProbe = now + profile.probeInterval
    nextGossip = now + profile.gossipInterval
    // The first exchange comes soon: when many members join at once, some updates do not reach all.
    nextSync = now + profile.probeInterval + profile.probeInterval
    nextReconnect = now + profile.reconnectInterval
    expected = now
    backlogEndsAt = now
    joinSeeds(&effects)
    wake(at: now, &effects)
  }

  // MARK: what is known

  /// All others by id, but the forgotten.
  public var members: [Member] {
    peers.values.map(\.member).filter { $0.state != .forgotten }.sorted { $0.id < $1.id }
  }
  public func member(_ id: NodeID) -> Member? {
    if id == me.id { return me }
    guard let member = peers[id]?.member, member.state != .forgotten else { return nil }
    return member
  }
  /// Since when a member has its state.
  public func since(_ id: NodeID) -> Instant? { peers[id]?.since }
  /// nil: never answered a ping.
  public func roundTrip(to id: NodeID) -> RoundTrip? {
    peers[id].flatMap { $0.roundTrip.count > 0 ? $0.roundTrip : nil }
  }

  /// Members that live or may, this one counted: the N of all formulas.
  var size: Int { peers.values.count { $0.member.state <= .suspect } + 1 }

  // MARK: inputs

  /// Replaces the seeds: all members may have restarted at other addresses. A member that is alone asks the new ones at once.
  public mutating func receiveSeeds(_ addresses: [String], into effects: inout [MembershipEffect]) {
    let before = seeds
    seeds = Array(addresses.filter { $0 != me.address }.prefix(Limits.memberSeeds))
    guard phase == .member, size == 1 else { return }
    for seed in seeds where !before.contains(seed) { sendAll(to: seed, answer: true, &effects) }
  }

  /// Takes a packet of a member, or of any other sender that has the cluster's key.
  public mutating func receive(
    _ packet: MemberPacket, at now: Instant, into effects: inout [MembershipEffect]
  ) {
    if phase == .ended { return }
    if packet.sender.id == me.id {
      if packet.sender.address != me.address { effects.append(.twin(packet.sender)) }
      return
    }
    forgive(at: now)
    let believed = peers[packet.sender.id]?.member
    take(MemberUpdate(packet.sender, by: packet.sender.id), at: now, &effects)
    if now >= backlogEndsAt { peers[packet.sender.id]?.heardAt = now }
    for update in packet.updates where phase != .ended {
      if isOutdated(update.member, at: now) {
        sendToSubject(update, &effects)
      } else {
        take(credible(update, in: packet.message), at: now, &effects)
      }
    }
    if phase == .ended { return }
    answer(packet, at: now, &effects)
    // A member that does not know what is believed of it hears it from those it sends to. Most answers carry the news; gossip
    // gets no answer, or two members would not stop.
    let isAnswered =
      switch packet.message {
      case .ping, .gossip, .sync(answer: true): true
      default: false
      }
    if !isAnswered, let believed, isContradiction(believed, to: packet.sender) {
      send(.gossip, to: packet.sender, &effects)
    }
    wake(at: now, &effects)
  }

  public mutating func receiveTick(at now: Instant, into effects: inout [MembershipEffect]) {
    if phase == .ended { return }
    if let leavesAt, now >= leavesAt {
      phase = .ended
      effects.append(.left)
      return
    }
    forgive(at: now)
    probeTick(at: now, &effects)
    expireSuspicions(at: now, &effects)
    gossipTick(at: now, &effects)
    syncTick(at: now, &effects)
    wake(at: now, &effects)
  }

  /// Says good-bye: `left` follows when that was said often enough.
  public mutating func leave(at now: Instant, into effects: inout [MembershipEffect]) {
    guard phase == .member else { return }
    phase = .leaving
    me.state = .left
    probe = nil
    gossip.put(MemberUpdate(me, by: me.id))
    for peer in reachable().prefix(Limits.memberUpdates) {
      send(.gossip, to: peer, &effects)
    }
    let rounds = retransmitLimit(members: size)
    leavesAt = now + Interval(nanoseconds: profile.gossipInterval.nanoseconds * Int64(rounds))
    wake(at: now, &effects)
  }

  /// An operator's word that a member will not come back. It is told to all; only a higher incarnation brings the
  /// member in again. False: there is no such member, or it is this one.
  public mutating func forget(
    _ id: NodeID, at now: Instant, into effects: inout [MembershipEffect]
  ) -> Bool {
    guard phase == .member, var member = self.member(id), id != me.id else { return false }
    member.state = .forgotten
    // The member itself should hear it, too, if it can.
    let update = MemberUpdate(member, by: me.id)
    sendToSubject(update, &effects)
    take(update, at: now, &effects)
    wake(at: now, &effects)
    return true
  }

  // MARK: inside

  /// Gives other members more time when this node itself was stopped for a while: packets that it missed say nothing about
  /// them.
  private mutating func forgive(at now: Instant) {
    let late = now - expected
    guard late > profile.probeTimeout else { return }
    worsen(1)
    backlogEndsAt = now + profile.probeTimeout
    probe = nil
    errands = [:]
    for (id, peer) in peers where peer.member.state == .suspect {
      peers[id]?.since = peer.since + late
    }
  }

  mutating func worsen(_ by: Int) {
    localHealth = min(max(0, localHealth + by), Limits.memberHealth)
  }

  /// Raises the own incarnation above `incarnation` and tells so.
  mutating func refute(_ incarnation: UInt64, _ effects: inout [MembershipEffect]) {
    guard incarnation < Limits.memberIncarnation else { return }
    me.incarnation = incarnation + 1
    gossip.put(MemberUpdate(me, by: me.id))
    effects.append(.refuted(incarnation: me.incarnation))
  }

  mutating func end(_ incarnation: UInt64, _ effects: inout [MembershipEffect]) {
    phase = .ended
    me.incarnation = incarnation
    effects.append(.forgotten)
  }

  private mutating func wake(at now: Instant, _ effects: inout [MembershipEffect]) {
    var next = min(nextProbe, nextGossip, nextSync, nextReconnect)
    if let probe { next = min(next, probe.isAsked ? probe.endsAt : probe.askAt) }
    for errand in errands.values {
      next = min(next, errand.isNacked ? errand.endsAt : errand.nackAt)
    }
    for peer in peers.values where peer.member.state == .suspect {
      next = min(next, suspicionEnds(peer))
    }
    if let leavesAt { next = min(next, leavesAt) }
    expected = max(next, now)
    effects.append(.wake(expected))
  }
}

/// Seeded (splitmix64).
struct MemberRandom: Sendable {
  private var state: UInt64
  init(seed: UInt64) { state = seed }

  mutating func next() -> UInt64 {
    state &+= 0x9e37_79b9_7f4a_7c15
    return splitMix(state)
  }

  mutating func below(_ n: Int) -> Int { n <= 1 ? 0 : Int(next() % UInt64(n)) }

  mutating func shuffle<T>(_ list: inout [T]) {
    for i in list.indices.reversed() where i > 0 { list.swapAt(i, below(i + 1)) }
  }
}

/// Updates to be sent on, one a member, those sent least often first.
struct GossipQueue: Sendable {
  private struct Item: Sendable {
    var update: MemberUpdate
    var sent = 0
    var serial: UInt64
  }
  private var items: [NodeID: Item] = [:]
  private var serial: UInt64 = 0

  var isEmpty: Bool { items.isEmpty }
  var count: Int { items.count }

  /// Replaces the queued update of that member.
  mutating func put(_ update: MemberUpdate) {
    serial += 1
    items[update.member.id] = Item(update: update, serial: serial)
  }

  mutating func remove(_ id: NodeID) { items[id] = nil }

  /// The updates for one packet of at most `bytes`, without those of `not`; each counts as sent, and goes when that was
  /// `limit` times.
  mutating func take(bytes: Int, count: Int, limit: Int, not: NodeID) -> [MemberUpdate] {
    var left = bytes
    var out: [MemberUpdate] = []
    let order = items.sorted { ($0.value.sent, $1.value.serial) < ($1.value.sent, $0.value.serial) }
    for (id, item) in order where id != not && out.count < count {
      let size = item.update.member.updateBytes
      if size > left { continue }
      left -= size
      out.append(item.update)
      if item.sent + 1 >= limit { items[id] = nil } else { items[id]?.sent += 1 }
    }
    return out
  }
}
