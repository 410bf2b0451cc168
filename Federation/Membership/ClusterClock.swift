public import Base

/// Decides which time of day a node goes by, so that one wrong clock expires nothing and is stored nowhere.
///
/// Each node reports its machine's clock, and the time that it goes by once that time is *established*. A node takes the time
/// on which a majority of the machines agree. Without such a majority it takes the earliest established time, its own
/// included, so a running cluster keeps its time and a starting node adopts it. If no time is established either, as after a
/// power cut of all machines, it takes the earliest clock: a late expiry can be made up for, and an early one cannot.
///
/// All times are kept as leads over this node's monotonic clock, so they stay comparable while they age.
public struct ClusterClock: Sendable {
  private struct Estimate {
    var lead: Int64
    /// The most by which `lead` is wrong.
    var error: Int64 = 0

    func agrees(with other: Estimate) -> Bool {
      abs(lead - other.lead) <= error + other.error + ClusterClock.tolerance
    }
  }

  private struct Reading {
    let machine: Estimate
    let established: Estimate?
    let at: Instant
  }

  /// Nanoseconds by which two clocks may differ and still agree. NTP keeps clocks far closer.
  private static let tolerance: Int64 = 1_000_000_000
  /// A larger cluster needs only the majority of this many nodes, as a node probes few others in a reading's life.
  public static let mostVoters = 9
  private static let readingLife = Interval.minutes(2)
  /// Times outside 1970 to 2116 are ignored, which keeps the differences of leads from overflowing.
  private static let plausible: Range<Int64> = 1..<1 << 62

  /// The time that this node goes by, minus its monotonic clock.
  public private(set) var lead: Interval
  /// This node has heard a majority, or a node that has. It stays set.
  public private(set) var isEstablished = false
  /// The machine's clock is the time that this node goes by.
  public private(set) var followsMachine = true
  private var readings: [NodeID: Reading] = [:]

  /// `machine` has the machine's own clocks, here and below.
  public init(machine: Now) { lead = machine.wall - machine.monotonic }

  /// Takes a peer's answer to a call that was made at `asked` and has ended at `now`, on the monotonic clock.
  public mutating func receive(
    machine: Instant, established: Instant?, from peer: NodeID, asked: Instant, at now: Instant
  ) {
    let half = max(0, (now - asked).nanoseconds) / 2
    func estimate(_ time: Instant) -> Estimate? {
      guard Self.plausible.contains(time.nanoseconds) else { return nil }
      return Estimate(lead: (time - now).nanoseconds + half, error: half)
    }
    readings[peer] = estimate(machine).map {
      Reading(machine: $0, established: established.flatMap(estimate), at: now)
    }
  }

  /// Chooses the time. `nodes` counts the cluster's nodes, this one included.
  public mutating func decide(machine: Now, nodes: Int) {
    readings = readings.filter { machine.monotonic - $0.value.at <= Self.readingLife }
    let peers = readings.sorted { $0.key < $1.key }.map(\.value)
    let own = Estimate(lead: (machine.wall - machine.monotonic).nanoseconds)
    let present = Estimate(lead: lead.nanoseconds)
    let clocks = [own] + peers.map(\.machine)
    let quorum = max(min(nodes, Self.mostVoters), clocks.count) / 2 + 1
    let agreed = clocks.first { one in clocks.count(where: one.agrees) >= quorum }
    let established = (isEstablished ? [present] : []) + peers.compactMap(\.established)
    let chosen =
      agreed ?? (established.isEmpty ? clocks : established).min { $0.lead < $1.lead } ?? own
    isEstablished = !established.isEmpty || clocks.count >= quorum
    followsMachine = chosen.agrees(with: own)
    if followsMachine {
      lead.nanoseconds = own.lead
    } else if !chosen.agrees(with: present) {
      lead.nanoseconds = chosen.lead
    }
  }
}
