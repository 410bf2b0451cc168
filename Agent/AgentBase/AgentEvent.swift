/// A line for the program's log.
public struct AgentEvent: Sendable, Equatable {
  public enum Level: String, Sendable { case debug, info, warning }
  public var level: Level
  public var text: String

  package init(level: Level, text: String) {
    self.level = level
    self.text = text
  }
}
