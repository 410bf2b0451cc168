/// Lets the reads for leaving slots that are still served run one at a time. Publishes wait for the reads of a sealed slot, which
/// must therefore find a reader thread free.
public struct ReadLane<Read> {
  private var waiting: [(slot: UInt16, read: Read)] = []
  private var isBusy = false

  public init() {}

  /// Returns the read if it may begin at once. `finish` follows every read that this method or `finish` returns.
  public mutating func add(_ read: Read, for slot: UInt16) -> Read? {
    waiting.append((slot, read))
    return isBusy ? nil : finish()
  }

  /// Ends the running read, and returns the next one.
  public mutating func finish() -> Read? {
    isBusy = !waiting.isEmpty
    return isBusy ? waiting.removeFirst().read : nil
  }

  /// Takes the waiting reads of a slot that has been sealed out of the lane.
  public mutating func takeReads(of slot: UInt16) -> [Read] {
    defer { waiting.removeAll { $0.slot == slot } }
    return waiting.filter { $0.slot == slot }.map(\.read)
  }
}
