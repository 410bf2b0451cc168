public import Base
internal import CSys
internal import Synchronization

/// The time of day of one node. It is the machine's clock, unless that clock differs from the time that the node's cluster has
/// agreed on. The agreed time runs on the monotonic clock, so setting the machine's clock does not move it. From any thread.
public final class WallClock: Sendable {
  /// The machine's clock is used while it is this near to the agreed time, in nanoseconds.
  private static let tolerance: Int64 = 1_000_000_000
  private static let unpinned = Int64.min

  /// The agreed time minus the monotonic clock.
  private let lead = Atomic(WallClock.unpinned)
  private let trusted = Atomic(true)

  /// Always reads the machine's clock.
  public init() {}

  /// False while the node of a cluster has compared its clock with no other. It then sweeps no accounts, and forms no quorum.
  public var isTrusted: Bool { trusted.load(ordering: .acquiring) }

  public var now: Instant { read().wall }

  public func read() -> Now {
    let machine = Self.readMachine()
    let lead = lead.load(ordering: .relaxed)
    if lead == Self.unpinned { return machine }
    let agreed = machine.monotonic + Interval(nanoseconds: lead)
    let isNear = abs((machine.wall - agreed).nanoseconds) <= Self.tolerance
    return isNear ? machine : Now(monotonic: machine.monotonic, wall: agreed)
  }

  public static func readMachine() -> Now {
    Now(
      monotonic: Instant(nanoseconds: sys_monotonic_ns()), wall: Instant(nanoseconds: sys_wall_ns())
    )
  }

  /// Sets the agreed time, by its lead over the monotonic clock.
  public func pin(lead: Interval, isTrusted: Bool) {
    self.lead.store(lead.nanoseconds, ordering: .relaxed)
    trusted.store(isTrusted, ordering: .releasing)
  }
}

extension Now {
  /// The wall clock minus the monotonic clock. It changes only when the wall clock is set.
  public var lead: Interval { wall - monotonic }
}
