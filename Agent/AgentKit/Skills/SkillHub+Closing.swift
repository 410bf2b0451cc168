internal import Base

extension SkillHub {
  /// Gives up all calls and leases, and waits a moment for the relay to hear of it.
  func close() async {
    let done = Race<Void>()
    close { done.end(.success(())) }
    // A cancelled task waits too.
    let timeout = Duration.seconds(AgentLimits.queueFarewell.wholeSeconds + 1)
    _ = await Task { try? await done.result(within: timeout, "closing") }.value
  }
}
