import Engine
import NodeCore

/// A SLIM publish on its way, as every receiver gets it but for its header MAC. One buffer, shared by all
/// queues of all loops.
struct SlimMessage: Sendable {
  /// The part that the message has in common with others under the same header.
  let course: SlimCourse
  /// gRPC prefix and message; family B: with a hole for the MAC.
  private(set) var frame: Bytes
  /// Frames of the messages behind it under the same header.
  private(set) var more: [Bytes] = []
  private var moreBytes = 0
  /// To one subscriber.
  let isAnycast: Bool
  /// The sender uses this header again and again: its MACs are worth remembering.
  let repeats: Bool
  /// The archived channel that the message stands in, at `sequence`; nil: none.
  let channel: ChannelRef?
  private(set) var sequence: UInt64
  /// The sender, when the place that routes the message does not know it otherwise.
  let sender: SessionID?

  init(
    _ course: SlimCourse, _ frame: Bytes, repeats: Bool, channel: ChannelRef? = nil,
    sequence: UInt64 = 0, sender: SessionID? = nil
  ) {
    self.course = course
    isAnycast = course.isAnycast
    self.frame = frame
    self.repeats = repeats
    self.channel = channel
    self.sequence = sequence
    self.sender = sender
  }

  /// The bytes that the message counts for on its way to another node.
  var linkCost: Int { 256 &+ frame.count }

  var count: Int { 1 &+ more.count }
  var bytes: Int { frame.count &+ moreBytes }

  /// Takes the next message, so that both go on as one.
  /// - Returns: false: it goes another way, or there are enough.
  @inline(__always) mutating func join(_ next: borrowing SlimMessage) -> Bool {
    guard next.course === course, next.channel === channel, next.sender == sender,
      next.repeats == repeats, next.more.isEmpty,
      channel == nil || next.sequence == sequence &+ UInt64(count),
      count < Limits.joinedMessages, bytes &+ next.frame.count <= Limits.joinedBytes
    else { return false }
    more.append(next.frame)
    moreBytes &+= next.frame.count
    return true
  }

  /// Takes the further messages of a run that begins with this message.
  mutating func join(_ run: DeliveryRun) {
    more = run.more
    moreBytes = run.bytes &- run.first.frame.count
  }

  /// Calls the body with each message by itself.
  func forEachMessage(_ body: (borrowing SlimMessage) -> Void) {
    if more.isEmpty { return body(self) }
    var one = copy self
    one.more = []
    one.moreBytes = 0
    body(one)
    for next in more {
      one.frame = next
      if channel != nil { one.sequence &+= 1 }
      body(one)
    }
  }
}

/// Where messages under one header go, and what their receivers' MACs are made of. Made once for all of them.
final class SlimCourse: Sendable {
  let family: Family
  let destination: SlimName
  /// To one subscriber.
  let isAnycast: Bool
  /// nil in family A.
  let hop: SlimHop?

  init(_ family: Family, _ destination: SlimName, isAnycast: Bool, _ hop: SlimHop?) {
    self.family = family
    self.destination = destination
    self.isAnycast = isAnycast
    self.hop = hop
  }
}

/// The signed part of a header behind the link's own, for the next hop.
final class SlimHop: Sendable {
  let rest: [UInt8]
  init(_ rest: [UInt8]) { self.rest = rest }
}
