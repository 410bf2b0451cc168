import AgentBase
import Base
import CallCrypto
import Calls
import ChannelMessages

/// One of a caller's streams: to the skill's main queue, or to a lane. On the agent's loop.
final class CallerStream: QueueEnd {
  let id: CallDispatcher.StreamID
  let isLane: Bool
  let stream: QueueStream
  /// The state of the check of the key that this queue shows.
  var keyCheck = SessionSource.Check()
  private let caller: SkillCaller

  init(_ id: CallDispatcher.StreamID, isLane: Bool, _ stream: QueueStream, of caller: SkillCaller) {
    self.id = id
    self.isLane = isLane
    self.stream = stream
    self.caller = caller
    stream.open(for: self)
  }

  func receiveOpened() { caller.receiveOpened(self) }

  func receive(_ response: QueueResponse) {
    if response.kind == .config { keyCheck.restart() }
    caller.receive(response, on: self)
  }

  func receiveClosed(_ error: AgentError, isFinal: Bool) {
    caller.receiveClosed(self, error, isFinal: isFinal)
  }

  func tick() { stream.tick() }

  func wake() { caller.wake() }

  var hasCalls: Bool { true }
}
