internal import Base

extension MembershipEngine {
  /// Takes an update about a member: news is believed, told on, and maybe contradicted.
  mutating func take(
    _ update: MemberUpdate, at now: Instant, _ effects: inout [MembershipEffect]
  ) {
    let said = update.member
    if said.id == me.id {
      takeOfMe(said, &effects)
      return
    }
    guard let peer = peers[said.id] else {
      if peers.count >= Limits.members { return }
      // A member that was forgotten before this node came is taken in as forgotten, and stays so.
      believe(update, at: now, &effects)
      return
    }
    if said.overrides(peer.member) {
      believe(update, at: now, &effects)
    } else if said.state == .suspect, peer.member.state == .suspect,
      said.incarnation == peer.member.incarnation
    {
      confirm(update)
    } else if said.state == .alive, said.incarnation == peer.member.incarnation,
      said.address != peer.member.address, update.by == said.id
    {
      effects.append(.twin(said))
    }
  }

  /// Returns whether a member has sent a packet too recently for this rumour to be true. A suspicion requires silence for a
  /// whole probe, and a death for the shortest suspicion too, so the news of a real crash is not outdated. The bounds are
  /// shorter than those times, as the member's last packet may have been on its way.
  func isOutdated(_ rumour: Member, at now: Instant) -> Bool {
    guard let peer = peers[rumour.id], let heardAt = peer.heardAt, rumour.overrides(peer.member)
    else { return false }
    switch rumour.state {
    case .suspect: return now - heardAt < profile.probeTimeout
    case .dead: return now - heardAt < profile.shortestSuspicion
    case .alive, .left, .forgotten: return false
    }
  }

  /// Weakens a death in a full exchange to a suspicion if the member is alive here. When a partition heals, each side reports
  /// all members of the other side as dead, and they need time to refute that.
  func credible(_ update: MemberUpdate, in message: MemberMessage) -> MemberUpdate {
    guard case .sync = message, update.member.state == .dead,
      let known = peers[update.member.id], known.member.state <= .suspect
    else { return update }
    var member = update.member
    member.state = .suspect
    return MemberUpdate(member, by: update.by)
  }

  private mutating func takeOfMe(_ said: Member, _ effects: inout [MembershipEffect]) {
    if phase == .leaving || said.incarnation < me.incarnation { return }
    switch said.state {
    case .alive:
      // An earlier life of this node had a higher incarnation, or another address.
      if said.incarnation > me.incarnation || said.address != me.address {
        refute(said.incarnation, &effects)
      }
    case .suspect:
      // Others miss this node: it may well be slow.
      worsen(1)
      refute(said.incarnation, &effects)
    case .dead, .left: refute(said.incarnation, &effects)
    case .forgotten:
      // The next life has to be newer than all that is remembered of this one.
      end(said.incarnation, &effects)
    }
  }

  private mutating func believe(
    _ update: MemberUpdate, at now: Instant, _ effects: inout [MembershipEffect]
  ) {
    let said = update.member
    let before = peers[said.id]?.member
    var peer = peers[said.id] ?? Peer(member: said, since: now)
    peer.member = said
    if before?.state != said.state { peer.since = now }
    peer.suspectors = said.state == .suspect ? [update.by] : []
    peers[said.id] = peer
    if before == nil || before?.state == .forgotten, said.state <= .suspect {
      // Somewhere in the round, so that not all ping a new member at once.
      round.insert(said.id, at: random.below(round.count + 1))
    }
    if let probe, probe.target == said.id, said.state > .suspect { self.probe = nil }
    gossip.put(update)
    effects.append(.changed(said))
  }

  /// One more member suspects: the suspicion is shorter for it.
  private mutating func confirm(_ update: MemberUpdate) {
    let wanted = profile.suspicionMultiplier - 1
    guard var peer = peers[update.member.id], !peer.suspectors.contains(update.by),
      peer.suspectors.count < wanted
    else { return }
    peer.suspectors.append(update.by)
    peers[update.member.id] = peer
    gossip.put(update)
  }

  func suspicionEnds(_ peer: Peer) -> Instant {
    let lasts = profile.suspicion(members: size, confirmations: peer.suspectors.count - 1)
    return peer.since + lasts
  }

  mutating func suspect(
    _ id: NodeID, at now: Instant, _ effects: inout [MembershipEffect]
  ) {
    guard var member = peers[id]?.member, member.state <= .suspect else { return }
    member.state = .suspect
    take(MemberUpdate(member, by: me.id), at: now, &effects)
  }

  mutating func expireSuspicions(at now: Instant, _ effects: inout [MembershipEffect]) {
    for id in peers.keys.sorted() {
      guard let peer = peers[id] else { continue }
      if peer.member.state == .suspect, suspicionEnds(peer) <= now {
        var member = peer.member
        member.state = .dead
        take(MemberUpdate(member, by: me.id), at: now, &effects)
      } else if peer.member.state == .forgotten,
        now - peer.since >= .seconds(Limits.forgottenSeconds)
      {
        peers[id] = nil
        gossip.remove(id)
      }
    }
  }
}
