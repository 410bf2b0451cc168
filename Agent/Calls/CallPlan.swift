package import Base
import ChannelMessages

/// What a caller asks of the queue for one call.
package struct CallPlan {
  package let id: [UInt8]
  package let keyID: UInt64
  package let isKeyed: Bool
  /// The relay fails the call at this time.
  package let deadline: Instant
  /// How long the program waits for the call to end; nil: until the deadline.
  package var wait: Interval?
  /// The end of the call's delay.
  package var notBefore: Instant?
  /// A keyed hash of the affinity key or the group; 0: none.
  package var affinity: UInt64 = 0
  package var isGrouped = false
  /// A stored call with the same idempotency key and another request is an error.
  package var isStrict = false
  /// The lease in the same queue whose handler waits for this call; 0: none.
  package var parent: UInt64 = 0
  /// The attempts that the call may have had in lanes.
  var earlierAttempts: UInt32 = 0
  /// The region of the lane that the call has left.
  var formerLane: String?

  package init(id: [UInt8], keyID: UInt64, isKeyed: Bool, deadline: Instant) {
    self.id = id
    self.keyID = keyID
    self.isKeyed = isKeyed
    self.deadline = deadline
  }

  /// The name of a feature in this plan that a node of revision 0 would ignore.
  var newFeature: String? {
    if affinity != 0 { return isGrouped ? "groups" : "affinity keys" }
    if notBefore != nil { return "delayed calls" }
    return isStrict ? "strict idempotency keys" : nil
  }

  func submission(tag: UInt64) -> QueueRequest {
    QueueRequest(
      kind: .submit, id: id, tag: tag, keyID: keyID, keyed: isKeyed, affinity: affinity,
      grouped: isGrouped, strict: isStrict, parent: parent, earlierAttempts: earlierAttempts,
      formerLane: formerLane ?? "")
  }
}
