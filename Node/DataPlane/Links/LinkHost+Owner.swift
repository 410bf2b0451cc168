import Engine
import LinkMail
import NodeCore
import Ownership

// The owner's side: sessions of other nodes that use channels of this one.
extension LinkHost {
  /// Carries out a request of another node's session. Answers go back when the shards have done it.
  func receiveAsked(_ mail: LinkMail, on link: NodeLink) {
    switch mail {
    case .opened(let id, let principal, let kind): open(id, principal, kind, on: link)
    case .channel(let number, let family, let name):
      guard let ref = channel(family, name) else { return stray(link) }
      guard link.near.channelCount(of: link.peer) < Limits.linkChannels else {
        node.log.error("link gives up: too many channels", ["peer": .of(link.name)])
        return abandon(link)
      }
      link.refused.remove(number)
      link.near.introduce(number, ref, by: link.peer)
    case .request(let id, let number, let request):
      guard let (proxy, origin, ref) = find(id, number, on: link) else { return }
      let token = request.token
      if let token, isRefused(id, number, token, on: link) { return }
      let route = route(of: ref)
      if route == .held { return keep(mail, ref, on: link) }
      // The end of a subscription goes on whoever owns the channel by now: the cursor is still here.
      if let token, route != .here { return refuse(id, number, token, on: link) }
      if case .publish = request { home.requests.add(to: ref.id.slot, from: link.peer) }
      put(
        .request(proxy, origin.principal, origin.kind, ref, request), for: proxy, of: ref, on: link)
    case .credit(let id, let bytes): credit(id, Int(clamping: bytes), on: link)
    case .closed(let id):
      guard let proxy = link.near.close(id, of: link.peer) else { return }
      end(proxy, on: link)
    default: stray(link)
    }
  }

  private func stray(_ link: NodeLink) { link.traffic.stray &+= 1 }

  private func open(
    _ id: SessionID, _ principal: Principal, _ kind: SessionKind, on link: NodeLink
  ) {
    guard link.near.count < Limits.linkSessions || link.near.proxy(of: id, of: link.peer) != nil
    else {
      _ = enqueue(
        .event(id, .end(Fault(.unavailable, "too many sessions over one link"))), on: link)
      return
    }
    let proxy = link.near.open(id, of: link.peer, principal, kind)
    if link.isOwn { slim.note(proxy, is: id) }
  }

  /// The name must be what this node would call the channel.
  private func channel(_ family: Family, _ name: String) -> ChannelRef? {
    if family == .skytale {
      guard let parsed = ChannelName(name), parsed.description == name else { return nil }
      return node.makeChannel(parsed, by: home.shard.regions)
    }
    guard let (parsed, slimName) = SlimChannel.parse(name), parsed == family else { return nil }
    let ref = SlimChannel.ref(family, slimName, by: home.shard.regions)
    return ref.name == name ? ref : nil
  }

  private func find(
    _ id: SessionID, _ number: UInt32, on link: NodeLink
  ) -> (SessionID, NearProxies.Origin, ChannelRef)? {
    guard let proxy = link.near.proxy(of: id, of: link.peer), let origin = link.near.origin(proxy),
      let ref = link.near.channel(number, of: link.peer)
    else {
      // The mail was on its way when its proxy ended, or the state shared with the peer became
      // void.
      stray(link)
      return nil
    }
    return (proxy, origin, ref)
  }

  /// A channel that was introduced before its tenant's slots were final is nobody's: the sender introduces it anew.
  private func route(of ref: ChannelRef) -> SlotRoute {
    home.shard.admits(ref) ? home.routes.route(of: ref.id.slot, for: .links) : .nobody
  }

  /// Refuses all that comes behind a refused publish, so that it cannot go before it when the slot
  /// is this node's a moment later. This ends when the sender, who has heard that, introduces the
  /// channel anew and sends everything again.
  private func isRefused(
    _ id: SessionID, _ number: UInt32, _ token: UInt64, on link: NodeLink
  ) -> Bool {
    guard !link.refused.isEmpty, link.refused.contains(number) else { return false }
    refuse(id, number, token, on: link)
    return true
  }

  func refuse(_ id: SessionID, _ number: UInt32, _ token: UInt64, on link: NodeLink) {
    link.refused.insert(number)
    flushAnswers(link)
    _ = enqueue(
      .notOwner(id, channel: number, token: token, revision: home.routes.revision), on: link)
  }

  /// Mail for the shard of a channel.
  private func put(_ mail: Mail, for proxy: SessionID, of ref: ChannelRef, on link: NodeLink) {
    let shard = Int(ref.id.slot) % node.shardCount
    link.with(proxy) { $0.known |= 1 << UInt64(shard) }
    inbox[shard].append(mail)
    hasInput = true
  }

  /// Gives the shards their credit back, as `Session.returnCredit` does.
  private func credit(_ id: SessionID, _ bytes: Int, on link: NodeLink) {
    guard let proxy = link.near.proxy(of: id, of: link.peer) else { return stray(link) }
    link.returnCredit(bytes, proxy) { shard, paid in
      inbox[shard].append(.credit(proxy, bytes: paid))
    }
    hasInput = true
  }

  /// A proxy has gone: the shards hear of it.
  private func end(_ proxy: SessionID, on link: NodeLink) {
    if link.isOwn { slim.note(proxy, is: nil) }
    let known = link.forget(proxy)
    for shard in inbox.indices where known & (1 << UInt64(shard)) != 0 {
      inbox[shard].append(.closed(proxy))
      hasInput = true
    }
  }

  func closeProxies(of link: NodeLink) {
    for proxy in link.near.removeAll(of: link.peer) { end(proxy, on: link) }
  }

  /// A cursor has gone with its slot.
  func tellNotOwner(_ proxy: SessionID, _ ref: ChannelRef, revision: UInt64) {
    guard let (link, session) = find(proxy),
      let number = link.near.number(of: ref.id, for: link.peer, loop: session.loop)
    else { return }
    flushAnswers(link)
    _ = enqueue(.notOwner(session, channel: number, token: 0, revision: revision), on: link)
  }

  // MARK: back

  /// Passes a shard's answers and messages on to sessions of other nodes.
  func reply(_ mail: Mail, from shard: Int) {
    switch mail {
    case .deliverFar(let ready): deliver(ready, from: shard)
    case .event(let proxy, let event, let source): pass(event, of: proxy, from: source)
    case .disown(let slot, let over, let cursors): disown(slot, over, cursors)
    default: break
    }
  }

  /// Sends an event to the session behind a proxy. Answers to successive publishes mostly make one mail.
  private func pass(_ event: SessionEvent<ChannelRef>, of proxy: SessionID, from source: Int) {
    guard let (link, session) = find(proxy),
      let numbered = event.mapChannel({
        link.near.number(of: $0.id, for: link.peer, loop: session.loop)
      })
    else { return }
    switch event {
    case .answer(let ref, _, _, _):
      if gather(numbered, for: session, isArchived: ref.archived, on: link) { return }
    case .pause: guard link.notePause(true, of: proxy, by: source) else { return }
    case .resume: guard link.notePause(false, of: proxy, by: source) else { return }
    default: break
    }
    flushAnswers(link)
    _ = enqueue(.event(session, numbered), on: link)
    guard case .end = event else { return }
    link.near.close(session, of: link.peer)
    end(proxy, on: link)
  }

  /// Adds an answer to the link's run of answers. Returns false for an answer that needs a mail of its own.
  private func gather(
    _ answer: SessionEvent<UInt32>, for session: SessionID, isArchived: Bool, on link: NodeLink
  ) -> Bool {
    guard case .answer(let channel, let token, let mls, .accepted(let sequence, false)) = answer,
      mls != .commit, link.version >= 2
    else { return false }
    if link.answers?.accepts(session, channel, token: token, sequence: sequence) != true {
      flushAnswers(link)
      link.answers = AnswerRun(
        session: session, channel: channel, token: token, sequence: sequence,
        isQuiet: token & FarSessions.awaited == 0 && isArchived)
    }
    return true
  }

  /// The link of a proxy and the session behind it.
  private func find(_ proxy: SessionID) -> (NodeLink, SessionID)? {
    let index = proxy.loop - Self.firstLoop
    guard index >= 0, index < links.count, let session = links[index].near.session(proxy) else {
      return nil
    }
    return (links[index], session)
  }

  /// One message for several sessions of a node goes there once.
  private func deliver(_ ready: LinkGather.Ready, from shard: Int) {
    let index = ready.sessions[0].loop - Self.firstLoop
    guard index >= 0, index < links.count else { return }
    let link = links[index]
    let cost = ready.delivery.frame.count
    let (proxies, sessions) = link.near.open(among: ready.sessions)
    // The node knows the channel by any of its loops' numbers.
    guard let first = sessions.first,
      let number = link.near.number(of: ready.channel.id, for: link.peer, loop: first.loop)
    else { return }
    for proxy in proxies { link.owe(cost, proxy, to: shard) }
    link.traffic.deliveriesSent &+= sessions.count
    link.traffic.messagesSent &+= 1
    _ = enqueue(.deliver(sessions, channel: number, ready.delivery), on: link)
  }

  /// Sends the answers that were put together.
  func flushAnswers(_ link: NodeLink) {
    guard let run = link.answers else { return }
    link.answers = nil
    _ = enqueue(
      run.count == 1
        ? .event(
          run.session,
          .answer(
            run.channel, token: run.token, mls: .none,
            .accepted(sequence: run.sequence, duplicate: false)))
        : .answers(
          run.session, channel: run.channel, token: run.token, sequence: run.sequence,
          count: run.count), on: link)
  }
}

extension NodeLink {
  /// Notes that a source pauses a proxy, or lets it go on. True: the first pause has begun, or the last has ended.
  fileprivate func notePause(_ isPause: Bool, of proxy: SessionID, by source: Int) -> Bool {
    with(proxy) { state in
      let bit = UInt64(1) << UInt64(source)
      let wasPaused = state.pauses != 0
      state.pauses = isPause ? state.pauses | bit : state.pauses & ~bit
      return wasPaused != (state.pauses != 0)
    }
  }
}
