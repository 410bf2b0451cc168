import Engine
import NodeCore
import Slim

// The exchange of a loop's hub with other nodes; the links themselves are `LinkSlim`'s.
extension SlimHub {
  /// Hands loop 0 what gathered for other nodes.
  func handToNodes(_ links: LinkHost) {
    if nodeMessages.isEmpty { return }
    let messages = nodeMessages
    let index = shard.index
    nodeMessages = []
    if index == 0 {
      links.slim.receive(messages, from: 0)
    } else {
      links.loop.post { links.slim.receive(messages, from: index) }
    }
  }

  /// Asks the node that owns a channel whether there is something to replay to a session.
  func askReplay(_ session: SessionID, _ channel: ChannelRef, of node: NodeID) {
    if replayRequests.isEmpty { repeatReplayRequestsSoon() }
    replayRequests.add(session, channel, to: contact(for: channel), at: shard.loop.now.monotonic)
    sendReplayRequest(session, channel, to: node)
  }

  private func sendReplayRequest(_ session: SessionID, _ channel: ChannelRef, to node: NodeID) {
    guard node != .none, let links = shard.far?.links else { return }
    links.loop.post { links.slim.askReplay(session, channel, of: node) }
  }

  func contact(for channel: ChannelRef) -> SlimReplayRequests.Contact {
    guard let far = shard.far else { return .init(node: .none, generation: 0, epoch: 0) }
    let owner = far.routes.owner(of: channel.id.slot)
    return .init(
      node: owner, generation: far.generation(of: owner),
      epoch: far.routes.map?.epoch(of: channel.id.slot) ?? 0,
      lastElection: far.routes.map?.lastElection(of: channel.id.slot))
  }

  private func repeatReplayRequestsSoon() {
    shard.loop.schedule(after: NodeLimits.replayRequestPause) { [self] in
      if shard.isSealed { return }
      for (session, channel) in replayRequests.takeDue(at: shard.loop.now.monotonic, contact) {
        guard let stream = shard.sessions.find(session)?.slim, stream.cursors[channel.id] == nil
        else { continue }
        if let node = shard.far?.route(of: channel.id, for: SlimHub.session).elsewhere {
          sendReplayRequest(session, channel, to: node)
        } else {
          askReplayHere(session, channel)
        }
      }
      shard.runEffects()
      if !replayRequests.isEmpty { repeatReplayRequestsSoon() }
    }
  }

  /// Asks the shard of this node that owns a channel whether there is something to replay to a session.
  func askReplayHere(_ session: SessionID, _ channel: ChannelRef) {
    let owner = shard.owner(of: channel.id)
    if owner == shard.index {
      receiveReplay(session, channel)
    } else {
      shard.post(.slimReplay(session, channel), to: owner)
    }
  }

  /// Moves a group's position to an archived message. Subscribers that have missed earlier messages read on from the archive.
  @inline(__always) func advance(_ route: SlimRoute, to message: borrowing SlimMessage) {
    guard let channel = message.channel,
      let gap = route.position.receive(message.sequence, count: message.count, for: route.members)
    else { return }
    for id in gap.sessions { shard.sessions.find(id)?.slim?.closeGap(in: channel, from: gap.first) }
  }

  /// A channel of this node, as far as it knows.
  func isOwn(_ channel: ChannelRef) -> Bool {
    shard.far?.route(of: channel.id, for: SlimHub.session).elsewhere == nil
  }

  /// Calls back if the channel is this node's, or soon becomes so.
  func whenOwn(_ channel: ChannelRef, _ answer: @escaping () -> Void) {
    if shard.isSealed { return }
    if isOwn(channel) { return answer() }
    earlyRequests.add((channel, answer), at: shard.loop.now.monotonic)
  }

  /// Answers the early requests for channels that have become this node's.
  func answerEarlyRequests() {
    let due = earlyRequests.take(at: shard.loop.now.monotonic) { isOwn($0.channel) }
    for request in due where !shard.isSealed { request.answer() }
  }

  /// Messages of another node, on a loop that has no links. Returns their bytes.
  func receiveHanded(_ messages: [SlimMessage]) -> Int {
    let bytes = receive(messages)
    shard.runEffects()
    return bytes
  }
}
