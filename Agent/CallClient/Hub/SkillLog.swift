import AgentBase
import Base
import CallCrypto

/// A hub's warnings about conditions that hit all its skills at once, or come again and again: one line for each in a while.
struct SkillLog {
  enum Topic {
    case silentRelay, refusal, stall, stuckHandlers, largeProgress, unusableKey, refusedCall
    case pauseWithoutTime, handOver, silentOwner, pausedLoop, shortenedTimeout
  }

  private let context: SkillContext
  private var warnedAt: [Topic: Instant] = [:]

  init(_ context: SkillContext) { self.context = context }

  mutating func warn(_ topic: Topic, _ text: String, alsoToStderr: Bool = false, at now: Instant) {
    if let last = warnedAt[topic], now - last < AgentLimits.warningPause { return }
    warnedAt[topic] = now
    context.warn(text)
    if alsoToStderr { context.settings.warnDirectly(text) }
  }
}
