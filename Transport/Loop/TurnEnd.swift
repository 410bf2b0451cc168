/// Work that runs at the end of each turn in which it was requested: after all events, and before their output leaves.
public final class TurnEnd: EventSource, @unchecked Sendable {
  private let work: () -> Void

  public init(on loop: EventLoop, _ work: @escaping () -> Void) {
    self.work = work
    super.init(loop: loop)
  }

  public func request() { markDirty() }
  public override func flush() { work() }
}
