internal import Base
public import Engine

/// A problem of one skill or channel, in the words of `posthouse check`.
public struct WorkProblem: Sendable, Equatable {
  /// The raw value is the line of `posthouse check`.
  public enum Kind: String, Sendable, CaseIterable {
    case backlog
    case deadLetters = "dead-letters"
    case failing
    case channels
  }

  public var kind: Kind
  public var text: String
  public var advice: String
  /// The text names these skills.
  public var skills: [String]
  /// Orders the problems of a kind: the greatest is named first.
  let weight: UInt64

  public init(_ kind: Kind, text: String, advice: String, weight: UInt64, skills: [String] = []) {
    self.kind = kind
    self.text = text
    self.advice = advice
    self.weight = weight
    self.skills = skills
  }

  public init(deadLetters count: UInt64, of skill: String) {
    self.init(
      .deadLetters, text: "\(skill) has \(count) dead \(count == 1 ? "letter" : "letters")",
      advice: "retry or purge them; to see them: posthouse queue show \(skill)", weight: count,
      skills: [skill])
  }

  public init(_ channel: StuckChannel) {
    // A tenant chooses the name, and an operator pastes the advice into a shell.
    let name = Text.percentEncode(channel.name) { byte in
      let character = Character(UnicodeScalar(byte))
      return character.isASCII
        && (character.isLetter || character.isNumber || "/._-:@".contains(character))
    }
    let word = name == channel.name && !name.hasPrefix("-") ? name : "NAME"
    switch channel.cause {
    case .damaged:
      self.init(
        .channels, text: "\(name) is stuck: its stored state is damaged",
        advice: "posthouse channel verify \(word)", weight: 4)
    case .disk:
      self.init(
        .channels, text: "\(name) is stuck: publishes wait for the disk",
        advice: "posthouse status", weight: 3)
    case .quorum:
      self.init(
        .channels, text: "\(name) is stuck: publishes wait for a quorum",
        advice: "posthouse node ls", weight: 2)
    case .commit(let epoch, let sequence):
      self.init(
        .channels,
        text:
          "\(name) is stuck in epoch \(epoch): members do not apply the commit at sequence \(sequence)",
        advice:
          "if its members report commit_blocked: posthouse channel repair \(word) \(epoch) \(sequence)",
        weight: 1)
    case .reader:
      self.init(
        .channels, text: "\(name) is stuck for a subscriber that has read nothing for a minute",
        advice:
          "restart the subscriber, whose address the console lists; posthouse channel show \(word)",
        weight: 0)
    }
  }
}
