import DataPlane
import Engine
import Grpc
import NodeCore
import Ownership
import Queue

/// A queue's log, as a channel of the shard's engine.
struct LogChannel {
  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  let channel: ChannelRef
  /// Its subscription keeps the channel in memory, and tells of the channel's end.
  let session: SessionID

  init(_ channel: ChannelRef, session: SessionID, on shard: Shard) {
    self.shard = shard
    self.channel = channel
    self.session = session
  }

  var storedBytes: Int {
    Int(inPlace(&shard.engine) { $0.channelState(channel.id)?.bytesStored } ?? 0)
  }
  var isTenantFull: Bool { inPlace(&shard.engine) { $0.isFull(channel) } }
  var storageLimit: (partnerShare: UInt64, isNear: Bool)? {
    inPlace(&shard.engine) { $0.storageLimit(of: channel) }
  }
  var linkPace: LinkPace { inPlace(&shard.engine) { $0.linkPace } }
  var diskSpace: DiskSpace {
    let space = DiskSpace(of: shard)
    return space == .enough && inPlace(&shard.engine) { $0.isOverDiskShare(channel) }
      ? .short : space
  }
  /// No write or trim is under way.
  var isQuiet: Bool { inPlace(&shard.engine) { $0.isLogQuiet(channel.id) } }

  func open() {
    shard.engine.receiveSubscribe(
      session, kind: .router, principal: .anyone, channel: channel, start: .live, at: shard.loop.now
    )
    shard.runEffects()
  }

  /// Returns the stored sequences; nil: the channel is being loaded, or has writes of an earlier engine under way.
  func hold() -> Range<UInt64>? { shard.engine.holdLog(channel.id) }

  func append(_ entry: EncodedEntry) {
    let skipsSync =
      entry.isExpendable && shard.node.settings.durability == .auto
      && shard.node.toleratesUnsyncedWrites.value
    let publication: Publication = Publication(
      frame: entry.frame, hasSuffix: false, type: 0,
      durability: skipsSync ? .written : shard.durability, token: 1)
    shard.engine.receivePublish(
      session, kind: .router, principal: .anyone, channel: channel, publication, at: shard.loop.now)
    shard.runEffects()
  }

  /// The usage row joins the write of the entries that follow.
  func charge(_ charge: CallMeter.Charge) {
    shard.meter(charge.account)
    shard.engine.receiveUsage(
      charge.account, messages: charge.messages, bytes: charge.bytes, at: shard.loop.now)
  }

  func trim(before floor: UInt64) {
    shard.engine.trimLog(channel.id, before: floor, at: shard.loop.now)
    shard.runEffects()
  }

  func close() {
    shard.engine.receiveClose(session, at: shard.loop.now)
    shard.engine.forgetLog(channel.id)
  }
}

extension Shard {
  func log(of name: QueueName) -> ChannelRef { channel(ChannelName(logOf: name)) }

  func route(of slot: UInt16) -> SlotRoute {
    isSealed ? .nobody : far?.routes.route(of: slot, for: .sessions) ?? .here
  }

  func serves(_ log: ChannelRef) -> Bool {
    route(of: log.id.slot) == .here && owner(of: log.id) == index
  }

  /// A queue writes nothing to a slot that is being handed over, outside a tenant's region, or for a tenant that is suspended
  /// or being erased.
  func mayWrite(to log: ChannelRef) -> Bool {
    route(of: log.id.slot) == .here && admits(log) && !ended.tenants.contains(log.tenant)
  }

  func isSuspendedHere(_ record: QueueRecord) -> Bool {
    route(of: record.slot) == .here && ended.tenants.contains(record.tenant)
  }
}

/// Reads an engine where it lies. For a call through an addressor, the compiler copies the whole engine.
@inline(never)
func inPlace<Value, Answer>(_ value: inout Value, _ read: (inout Value) -> Answer) -> Answer {
  read(&value)
}
