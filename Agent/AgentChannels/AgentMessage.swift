package import AgentBase

/// A message of another agent, decrypted.
public struct AgentMessage: Sendable, Equatable {
  /// Its place in the channel.
  public var sequence: UInt64
  /// The sender's name in this channel: `Member.label`.
  public var sender: String
  public var data: [UInt8]
  /// The sender when the message was read from the log; nil: an older version has stored the message.
  public var member: Member?

  package func qualified(at peer: String?) -> AgentMessage {
    peer == nil
      ? self
      : AgentMessage(
        sequence: sequence, sender: sender, data: data, member: member?.qualified(at: peer))
  }
}

// An inbox stores a loss in order among its messages: as a message with the top bit of its sequence set, and the error's text.
extension AgentMessage {
  private static let lossBit: UInt64 = 1 << 63

  package init(loss: AgentError, at sequence: UInt64) {
    self.init(sequence: sequence | AgentMessage.lossBit, sender: "", data: Array(loss.text.utf8))
  }

  /// Stands for a message that the program has dealt with, in a row whose later ones are unread.
  static let erased = AgentMessage(sequence: 0, sender: "", data: [])

  var isLoss: Bool { sequence & AgentMessage.lossBit != 0 }
  var position: UInt64 { sequence & ~AgentMessage.lossBit }
  package var loss: AgentError? {
    isLoss ? .messagesLost(String(decoding: data, as: UTF8.self)) : nil
  }
}
