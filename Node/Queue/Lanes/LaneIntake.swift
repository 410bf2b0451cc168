/// Says which calls a lane's node lets it take. Running calls and retried dead letters go on in each case.
///
/// A lane diverts while its owner lacks disk space, has borrowed the slot, or stops and can fail over, and while the tenant has
/// no memory left there. It drains when the owner of a slot with fewer than three replicas stops, when the tenant is being
/// bound, and when the pool closes. A call that moves takes its budget of attempts to the main queue.
public enum LaneIntake: Sendable {
  case open
  /// New calls use the main queue. Waiting calls stay, as the main queue might refuse them.
  case diverting
  /// Waiting calls go back to their callers too, unless the callers could not send them again.
  case draining

  /// The error with which a lane hands a call back to its caller.
  static let refusal = (code: "lane_closed", reason: "the skill's calls must use its main queue")
}
