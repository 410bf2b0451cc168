internal import AgentKit

/// A channel that a caller holds.
final class OpenChannel: Sendable {
  /// How long a close waits for posted messages, unless the caller says.
  static let flushSeconds = 10.0

  let channel: AgentChannel
  /// The number of its agent.
  let agent: Int64
  let origins = Origins()
  /// For one reader at a time.
  private let turn = AsyncSemaphore(1)

  init(_ channel: AgentChannel, of agent: Int64) {
    self.channel = channel
    self.agent = agent
  }

  /// The next messages; nil: the channel was closed. `acknowledges`: those before count as read.
  func next(atMost most: Int, acknowledges: Bool) async throws(AgentError) -> [AgentMessage]? {
    await turn.enter()
    defer { turn.leave() }
    if acknowledges { try channel.messages.acknowledge(.max) }
    return try await channel.messages.take(atMost: most)
  }

  /// The same when there are some already; nil: `next` waits for them.
  func nextReady(atMost most: Int, acknowledges: Bool) throws(AgentError) -> [AgentMessage]? {
    guard turn.enterNow() else { return nil }
    defer { turn.leave() }
    if acknowledges { try channel.messages.acknowledge(.max) }
    return try channel.messages.takeReady(atMost: most)
  }
}
