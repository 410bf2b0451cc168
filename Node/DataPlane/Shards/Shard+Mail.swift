import Digest
import Engine
import NodeCore

// Mail from other loops, and from other nodes by way of loop 0, comes to this shard.
extension Shard {
  func receive(_ mail: [Mail], _ messages: [SlimMessage], from sender: Int) {
    if !messages.isEmpty {
      // Before the mail: a session's own cursor begins with mail, and what came earlier came this way.
      slimTaken[sender] &+= slim.receive(messages)
    }
    sendJoined()
    for item in mail { receive(item, from: sender) }
    runEffects()
  }

  private func receive(_ mail: Mail, from sender: Int) {
    switch mail {
    case .request(let session, let principal, let kind, let channel, .publish(let publication)):
      receivePublish(session, principal, kind, channel, publication)
    case .request(let session, let principal, let kind, let channel, .subscribe(let wanted)):
      receiveSubscribe(session, principal, kind, channel, wanted)
    case .request(let session, _, _, let channel, .unsubscribe):
      engine.receiveUnsubscribe(session, channel: channel, at: loop.now)
    case .credit(let session, let bytes):
      engine.receiveCredit(session, bytes: bytes, at: loop.now)
    case .closed(let session):
      engine.receiveClose(session, at: loop.now)
    case .deliver(let session, let channel, let delivery):
      deliver(session, channel, delivery, from: sender)
    case .deliverRuns(let session, let channel, let runs):
      deliver(session, channel, runs, from: sender)
    case .event(let session, let event, let source):
      sessions.find(session)?.receive(event, from: source)
    case .run(let work): work(self)
    case .queue(let mail): queueStreams.receive(mail)
    case .disown, .deliverFar: break
    case .slimReplay(let session, let channel): slim.receiveReplay(session, channel)
    case .slimReplayable(let session, let channel): slim.receiveReplayable(session, channel)
    case .slimTaken(let bytes): slim.receiveTaken(bytes, by: sender)
    case .slimInterest(let interest): slim.receive(interest, from: sender)
    case .slimSync(let token): slim.receiveSync(token, from: sender)
    case .slimSynced(let token): slim.receiveSynced(token)
    }
  }

  @inline(__always) func deliver(
    _ id: SessionID, _ channel: ChannelRef, _ delivery: Delivery, from sender: Int
  ) {
    guard let session = sessions.find(id) else { return }
    session.owe(delivery.frame.count, to: sender)
    session.deliver(channel, delivery)
    counts.delivered &+= 1
    counts.deliveredBytes &+= delivery.frame.count
  }

  /// Hands a session several messages in a row.
  func deliver(_ id: SessionID, _ channel: ChannelRef, _ runs: [DeliveryRun], from sender: Int) {
    guard let session = sessions.find(id) else { return }
    var messages = 0
    var bytes = 0
    for at in runs.indices {
      messages &+= runs[at].count
      bytes &+= runs[at].bytes
    }
    session.owe(bytes, to: sender)
    session.deliver(channel, runs)
    counts.delivered &+= messages
    counts.deliveredBytes &+= bytes
  }

  /// One message of another node for sessions of this loop.
  func deliver(
    _ ids: [SessionID], _ channel: ChannelRef, _ delivery: Delivery, from node: NodeID
  ) {
    let bytes = delivery.frame.count
    var found = 0
    for id in ids {
      guard let session = sessions.find(id) else { continue }
      session.oweFar(bytes, to: node)
      session.deliver(channel, delivery)
      found &+= 1
    }
    counts.delivered &+= found
    counts.deliveredBytes &+= found &* bytes
  }
}
