import ChannelMessages
import Engine
package import Grpc
import Http
package import NodeCore
import Token

/// One of `ChannelService`'s calls about a channel's MLS group: `GetWelcome`, `GetGroupInfo` or `RepairEpoch`. It goes to the
/// channel's owner as a publish does, and ends with the answer.
package final class GroupCallSession: Session, GrpcHandler {
  package enum Method { case getWelcome, getGroupInfo, repairEpoch }
  private let method: Method
  private var asked: (channel: ChannelRef, kind: GroupRequest.Kind)?
  private var token: UInt64 = 0
  /// The joiner waits for a Welcome that may come yet.
  private var waits = false
  /// The first and the last of the refusals that the question got in a row: the channel moves, or its node is down.
  private var refused: (first: Instant, last: Instant)?

  package init(_ method: Method, id: SessionID, shard: Shard, principal: Principal, call: GrpcCall)
  {
    self.method = method
    super.init(id: id, shard: shard, principal: principal, kind: .service, call: call)
  }

  package override func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard asked == nil else { return }
    do {
      let (name, kind) = try unsafe read(bytes)
      guard let parsed = ChannelName(name) else {
        throw Fault(.badChannelName, "\(name.prefix(80))")
      }
      let channel = shard.channel(parsed)
      guard try unsafe authorize(method == .repairEpoch ? .publish : .read, channel, for: bytes)
      else { return }
      asked = (channel, kind)
      audit(method == .repairEpoch ? "channel.repair" : "channel.read", of: parsed.description)
    } catch let fault as Fault {
      return end(fault)
    } catch {
      return end(Fault(.badRequest, "not a request of this method: \(error)"))
    }
    if waits, call.deadline == nil { limitWait() }
    ask()
  }

  private func read(_ bytes: UnsafeRawBufferPointer) throws -> (String, GroupRequest.Kind) {
    switch method {
    case .getWelcome:
      let request = try unsafe GetWelcomeRequest(decoding: bytes)
      guard MLSWelcome.referenceBytes.contains(request.keyPackageRef.count) else {
        throw Fault(
          .badRequest,
          "key_package_ref has \(request.keyPackageRef.count) bytes; it is a hash (RFC 9420 section 5.2)"
        )
      }
      waits = request.wait
      return (
        request.channel,
        .welcome(
          reference: request.keyPackageRef, after: request.afterSequence, waits: request.wait)
      )
    case .getGroupInfo:
      return (try unsafe GetGroupInfoRequest(decoding: bytes).channel, .groupInfo)
    case .repairEpoch:
      let request = try unsafe RepairEpochRequest(decoding: bytes)
      guard request.sequence > 0 else {
        throw Fault(.badRequest, "sequence must name the void commit")
      }
      return (request.channel, .repair(epoch: request.epoch, sequence: request.sequence))
    }
  }

  private func ask() {
    guard let asked, call.isOpen else { return }
    token += 1
    var publication = GroupRequest.publication(asked.kind, token: token)
    publication.durability = shard.durability
    shard.publish(self, asked.channel, publication)
  }

  private func limitWait() {
    let id = id
    shard.loop.schedule(after: .seconds(Limits.welcomeWaitSeconds)) { [shard] in
      shard.sessions.find(id)?.end(
        Fault(.deadlineExceeded, "no Welcome came in \(Limits.welcomeWaitSeconds) s"))
    }
  }

  override func answer(
    _ channel: ChannelRef, token: UInt64, mls: MLSKind, _ outcome: PublishOutcome
  ) {
    guard token == self.token, call.isOpen else { return }
    switch outcome {
    case .found(let found):
      if method == .getWelcome {
        finish(
          GetWelcomeResponse(
            welcome: found.bytes.array(), sequence: found.sequence, epoch: found.epoch,
            generation: found.generation))
      } else {
        finish(
          GetGroupInfoResponse(
            groupInfo: found.bytes.array(), sequence: found.sequence, epoch: found.epoch,
            generation: found.generation))
      }
    case .accepted(let sequence, let duplicate):
      finish(RepairEpochResponse(sequence: sequence, duplicate: duplicate))
    case .refused(let fault, _):
      if !asksAgain(after: fault) { end(fault) }
    }
  }

  private func finish(_ response: some ProtoMessage) {
    call.send(response.framed())
    call.finish(.ok)
  }

  /// A question that waits is asked again for as long as publishes would be held; each time the channel's owner may be another.
  private func asksAgain(after fault: Fault) -> Bool {
    guard waits, fault.code == .unavailable else { return false }
    let now = shard.loop.now.monotonic
    // Between two of them it may have waited in good order.
    let isInRow = refused.map { now - $0.last < .seconds(1) } ?? false
    let first = isInRow ? refused?.first ?? now : now
    guard now - first < .seconds(Int64(Limits.publishHoldSeconds)) else { return false }
    refused = (first, now)
    let id = id
    shard.loop.schedule(after: .milliseconds(NodeLimits.farRetryMilliseconds.upperBound)) {
      [shard] in
      (shard.sessions.find(id) as? GroupCallSession)?.ask()
    }
    return true
  }

  /// A joiner may wait for long: it asks again elsewhere.
  package var owesAnswer: Bool { asked != nil && !waits }

  override func retire(finally: Bool) {
    if waits || asked == nil { end(Fault(.draining)) }
  }

  package func receiveHalfClose(on call: GrpcCall) {
    if asked == nil, held == nil, call.isOpen { end(Fault(.badRequest, "no request came")) }
  }
  package func receiveClosed(on call: GrpcCall) { shard.closed(self) }
}
