package import Base
import CallRules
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
  /// The key replays any outcome of a call that may have started, or was cancelled.
  package var replays: Bool = false
  /// The lease in the same queue whose handler waits for this call; 0: none.
  package var parent: UInt64 = 0
  /// The caller's own limit of attempts; nil: the skill's.
  package var attempts: UInt32?
  /// If the main queue loses the call, as in a restore, the call fails with `call_lost` and is not submitted again.
  package var reportsLoss = false
  /// The address of the only worker that may run the call; 0: any.
  package var address: UInt64 = 0
  /// The call takes a control slot, if its node and its worker have such slots.
  package var isControl: Bool = false
  /// As in `QueueRequest`.
  package var user: UInt64 = 0
  package var owner: UInt64 = 0
  package var label: [UInt8] = []
  package var sponsor: UInt64 = 0
  /// The attempts that the call may have had in queues that it has left.
  var earlier = AttemptBudget()
  /// The region of the lane that the call has left.
  var formerLane: String?

  package init(id: [UInt8], keyID: UInt64, isKeyed: Bool, deadline: Instant) {
    self.id = id
    self.keyID = keyID
    self.isKeyed = isKeyed
    self.deadline = deadline
  }

  var budget: AttemptBudget { earlier.lowered(to: attempts ?? .max) }

  /// A feature of this plan that a node would ignore, and the first version that has it.
  func feature(missingIn node: QueueFeatures) -> (name: String, version: String)? {
    if address != 0, !node.hasAddresses { return ("calls to one worker", "0.4.0") }
    if attempts != nil, !node.hasLimits { return ("a call's own limit of attempts", "0.4.0") }
    if node.hasJobs { return nil }
    if affinity != 0 { return (isGrouped ? "groups" : "affinity keys", "0.3.0") }
    if notBefore != nil { return ("delayed calls", "0.3.0") }
    return isStrict ? ("strict idempotency keys", "0.3.0") : nil
  }

  func submission(tag: UInt64) -> QueueRequest {
    var request = QueueRequest(
      kind: .submit, id: id, tag: tag, keyID: keyID, keyed: isKeyed, affinity: affinity,
      grouped: isGrouped, strict: isStrict, parent: parent, formerLane: formerLane ?? "")
    request.replays = replays
    request.address = address
    request.control = isControl
    request.user = user
    request.owner = owner
    request.label = label
    request.sponsor = sponsor
    request.state(budget)
    return request
  }
}
