/// Says which calls a lane's node lets it take. Running calls and retried dead letters go on in each case.
public enum LaneIntake: Sendable {
  case open
  /// New calls use the main queue. Waiting calls stay, as the main queue might refuse them.
  case diverting
  /// Waiting calls go back to their callers too, unless the callers could not send them again.
  case draining

  /// The error with which a lane hands a call back to its caller.
  static let refusal = (code: "lane_closed", reason: "the skill's calls must use its main queue")
}
