import Engine
import LinkMail
import NodeCore
import Ownership

// Requests of this loop's sessions for a slot that is being handed over.
extension ShardFar {
  /// nil: by the map.
  func set(_ over: SlotOverride?, of slot: UInt16) { set(over, of: [slot]) }

  func set(_ over: SlotOverride?, of slots: [UInt16]) {
    for slot in slots { routes.set(over, of: slot) }
    followOwners()
  }

  // MARK: holding

  func hold(_ slot: UInt16, serial: UInt64) {
    routes.hold(slot, for: .sessions)
    held[slot] = HeldSlot(serial: serial, after: held[slot])
    shard.loop.schedule(after: .seconds(Int64(Limits.publishHoldSeconds))) { [self] in
      guard let late = held[slot]?.expire(serial) else { return }
      for one in late { refuse(one) }
      resume(late)
    }
  }

  /// Keeps a request, in order; its session is read no further.
  func hold(_ request: SessionRequest, of session: Session, _ channel: ChannelRef) {
    let asked = SlotAsk(session: session, channel: channel, request: request)
    guard held[channel.id.slot]?.hold(asked, bytes: asked.cost) == true else {
      return refuse(asked)
    }
    asked.session.pause(by: Session.movePause)
  }

  /// True when a request of the session waits here.
  func holds(_ session: Session) -> Bool {
    !held.isEmpty && held.values.contains { $0.items.contains { $0.session === session } }
  }

  private func refuse(_ asked: SlotAsk) {
    let fault = Fault(.unavailable, "the channel is on its way to another node")
    let session = asked.session
    let channel = asked.channel
    switch asked.request {
    case .publish(let publication):
      if publication.token != 0 {
        session.answer(
          channel, token: publication.token, mls: publication.mls, .refused(fault, winner: 0))
      }
      // Such a stream cannot be told that a publish was lost, other than by its end.
      if session.kind == .skytale { session.receiveEnd(fault) }
    case .subscribe(let wanted):
      session.subscribed(channel, token: wanted.token, head: 0, fault)
    case .unsubscribe: break
    }
  }

  /// The slot stays: the held requests go to its shard.
  func release(_ slot: UInt16) {
    routes.release(slot, for: .sessions)
    shard.queueForwarder.receiveRouteChange()
    guard let was = held.removeValue(forKey: slot) else { return }
    askAgain(was.items)
  }

  /// The slot has gone: cursors of this loop's sessions go on at its owner, then the held requests
  /// follow.
  func handOver(_ slot: UInt16, _ over: SlotOverride, _ cursors: [MovedCursor]) {
    let was = held.removeValue(forKey: slot)
    routes.release(slot, for: .sessions)
    let known = routes.owner(of: slot)
    routes.set(over, of: slot)
    if routes.owner(of: slot) != known { followOwners() }
    shard.queueForwarder.receiveRouteChange()
    for cursor in cursors {
      guard let session = shard.sessions.find(cursor.session) else { continue }
      receiveMoved(cursor, session, to: over.owner)
    }
    askAgain(was?.items ?? [])
  }

  private func askAgain(_ asked: [SlotAsk]) {
    for one in asked where !one.session.dropsPublishes {
      let session = one.session
      let channel = one.channel
      switch one.request {
      case .publish(let publication):
        if session.refusesOvertaking(publication, channel) { continue }
        shard.publish(session, channel, publication)
      case .subscribe(let wanted):
        if !session.hasEnded, shard.sessions.find(session.id) === session {
          shard.subscribe(session, channel, wanted)
        }
      case .unsubscribe: shard.unsubscribe(session, channel)
      }
    }
    resume(asked)
  }

  private func resume(_ asked: [SlotAsk]) {
    var seen: Set<SessionID> = []
    for one in asked where seen.insert(one.session.id).inserted {
      if one.session.hasEnded {
        // The session's last publishes were taken up again just now.
        shard.closed(one.session)
      } else if shard.sessions.find(one.session.id) === one.session {
        one.session.resume(by: Session.movePause)
      }
    }
  }
}

// MARK: other nodes' sessions

/// A request of another node's session for a channel of a slot.
struct LinkAsk {
  var link: NodeLink
  /// Void when the link has begun anew since.
  var generation: UInt32
  var mail: LinkMail
}

/// Mail of other nodes for a slot that is held.
typealias HeldLinkMail = SlotHold<LinkAsk>

extension LinkHost {
  /// On loop 0. `heard` runs on the slot's shard, behind what was sent to it before.
  func hold(
    _ slot: UInt16, serial: UInt64, telling shard: Int,
    _ heard: @escaping @Sendable (Shard) -> Void
  ) {
    home.routes.hold(slot, for: .links)
    // A session has a bound on requests without an answer; this bound is for many sessions.
    heldMail[slot] = HeldLinkMail(
      serial: serial, after: heldMail[slot], mostItems: Limits.moveHeldMessages * 4,
      mostBytes: Limits.moveHeldBytes * 4)
    inbox[shard].append(.run(heard))
    hasInput = true
    loop.schedule(after: .seconds(Int64(Limits.publishHoldSeconds))) { [self] in
      guard let late = heldMail[slot]?.expire(serial) else { return }
      for one in late where one.generation == one.link.generation { sendBack(one.mail, one.link) }
    }
  }

  /// Keeps mail for a slot that is held, or sends it back when too much is.
  func keep(_ mail: LinkMail, _ ref: ChannelRef, on link: NodeLink) {
    let ask = LinkAsk(link: link, generation: link.generation, mail: mail)
    if heldMail[ref.id.slot]?.hold(ask, bytes: mail.cost) != true { sendBack(mail, link) }
  }

  /// Refuses mail: its sender asks again a little later, here or elsewhere.
  private func sendBack(_ mail: LinkMail, _ link: NodeLink) {
    guard case .request(let id, let channel, let request) = mail, let token = request.token else {
      return
    }
    refuse(id, channel, token, on: link)
  }

  /// Looks at the held requests again: each goes to the shard, or back as `notOwner`. On loop 0.
  func release(_ slot: UInt16) {
    home.routes.release(slot, for: .links)
    for one in heldMail.removeValue(forKey: slot)?.items ?? []
    where one.generation == one.link.generation {
      receiveAsked(one.mail, on: one.link)
    }
  }

  /// The slot has gone: sessions of other nodes with cursors there hear it.
  func disown(_ slot: UInt16, _ over: SlotOverride, _ cursors: [MovedCursor]) {
    home.routes.set(over, of: slot)
    for cursor in cursors { tellNotOwner(cursor.session, cursor.ref, revision: over.until) }
    release(slot)
  }
}
