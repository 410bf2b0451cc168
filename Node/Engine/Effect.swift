public import Base

/// An order of the engine to its host. Hosts carry effects out in order.
public enum Effect: Sendable {
  /// Hand one message to a session. Costs the session `frame.count` bytes of credit.
  case deliver(SessionID, ChannelRef, Delivery)
  /// Hand several messages, in their order, to a session.
  case deliverRuns(SessionID, ChannelRef, [DeliveryRun])
  /// Hand one message to each of several sessions behind one link, so that the message crosses once.
  case deliverFar([SessionID], ChannelRef, Delivery)
  /// Tell a session.
  case event(SessionID, SessionEvent<ChannelRef>)
  /// Write as one batch; then `receiveWritten(ticket)` or `receiveWriteFailed(ticket)`. Tickets of a
  /// shard complete in order, and when one fails, those issued before the failure was reported fail
  /// with it, untried.
  case write(ticket: UInt64, WriteSet, synced: Bool)
  /// Read every row of table `state` whose key is a kind of `StateKind.loaded`, then the channel id,
  /// then anything; then `receiveLoaded`, or `receiveLoadFailed`.
  case load(ChannelRef)
  /// Read records of a channel holding `from` and later, about `limitBytes` of them; then
  /// `receiveRecords(ticket, rows)` (rows of table `records`, empty at the end). The first row may
  /// begin before `from`: it is the last one whose key is not after `from`.
  case read(ticket: UInt64, ChannelRef, from: UInt64, limitBytes: Int)
  /// Read the last row of table `state` at or before `key` with the first `prefix` bytes equal; then
  /// `receiveRow(ticket, row)`.
  case seekBefore(ticket: UInt64, key: [UInt8], prefix: Int)
  /// Send the bytes of a session's frame to the followers of the channel's slot; then `receiveSentAhead(ticket)`.
  case sendAhead(ticket: UInt64, ChannelRef, SessionID, frame: Bytes)
  /// A delete is done, or failed.
  case deleted(ChannelRef, token: UInt64, Fault?)
  /// Call `receiveTick` at this (monotonic) time at the latest.
  case wake(Instant)
  /// Something worth counting or logging.
  case note(EngineNote)
}

/// Facts for metrics, logs and audit.
public enum EngineNote: Sendable {
  case generationOpened(ChannelRef, generation: UInt32, sequence: UInt64)
  case commitRefused(ChannelRef, epoch: UInt64, winner: UInt64)
  /// The commit at that sequence is void: its epoch is open again.
  case epochReopened(ChannelRef, epoch: UInt64, commit: UInt64)
  case publishWithoutRight(ChannelRef, SessionID)
  case subscribeWithoutRight(ChannelRef, SessionID)
  case nameCollision(ChannelRef)
  case damagedRecord(ChannelRef, sequence: UInt64)
  /// A row of table `state` that does not decode.
  case damagedState(ChannelRef, kind: UInt8)
  case slowSubscriber(ChannelRef, SessionID, behind: UInt64)
  case subscriberDropped(ChannelRef, SessionID)
  case accepted(messages: Int, bytes: Int)
  /// Retention dropped everything before `oldest`.
  case retained(ChannelRef, oldest: UInt64, records: Int)
  /// A write failed; what it held was rolled back, and held or refused.
  case writeFailed(Fault, messages: Int)
}
