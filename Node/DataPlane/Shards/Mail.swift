import Engine
import NodeCore
import Slim

/// A request or answer of one shard to another. Mail is gathered during a turn and handed over once
/// at its end, in order, so that what a session sends to a channel keeps its order across loops.
enum Mail: Sendable {
  // To the shard that owns a channel.
  case request(SessionID, Principal, SessionKind, ChannelRef, SessionRequest)
  case credit(SessionID, bytes: Int)
  case closed(SessionID)
  // To the shard that holds a session.
  case deliver(SessionID, ChannelRef, Delivery)
  case deliverRuns(SessionID, ChannelRef, [DeliveryRun])
  /// To loop 0: for sessions of one other node.
  case deliverFar(LinkGather.Ready)
  /// `source`: as `Session.receive` takes it.
  case event(SessionID, SessionEvent<ChannelRef>, source: Int)
  /// To any shard, in the order of its mail.
  case run(@Sendable (Shard) -> Void)
  /// To loop 0: the slot has gone to another node, and with it the cursors of these sessions of
  /// other nodes.
  case disown(UInt16, SlotOverride, [MovedCursor])
  case queue(QueueMail)
  // SLIM, between all loops.
  /// To the shard that owns a channel: is there something to replay to a session?
  case slimReplay(SessionID, ChannelRef)
  /// To the session's shard: there is something to replay.
  case slimReplayable(SessionID, ChannelRef)
  /// Reports how many bytes of SLIM mail are dealt with.
  case slimTaken(bytes: Int)
  case slimInterest([SlimInterest])
  /// Asks for `slimSynced`, once the mail before it has taken effect.
  case slimSync(UInt64)
  case slimSynced(UInt64)
}
