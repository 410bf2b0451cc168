/// How safe a message is when `send` returns.
public enum Durability: Sendable, Equatable {
  /// Written by the relay: it survives the end of the relay's process, also by kill -9.
  case written
  /// On the relay's disk: it survives a power cut.
  case synced
}

/// Where a message stands once the relay has it.
public struct Receipt: Sendable, Equatable {
  /// Its place in the channel.
  public var sequence: UInt64
  /// At least so safe: the relay may be set up to do more than was asked.
  public var durability = Durability.written

  /// For a place that was kept since an earlier run.
  public init(sequence: UInt64, durability: Durability = .written) {
    self.sequence = sequence
    self.durability = durability
  }
}

/// Whose programs have read past a message.
public struct Readers: Sendable, Equatable {
  /// Members that told that they have read it.
  public var read: Int
  /// Members that tell how far they have read: agents of this kit that have read something. Agents of skytale-sdk never do.
  public var telling: Int
  /// All members but this agent.
  public var others: Int

  package init(read: Int, telling: Int, others: Int) {
    self.read = read
    self.telling = telling
    self.others = others
  }

}
