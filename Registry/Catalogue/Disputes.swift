internal import Base
internal import SkillItems

/// Decides when a node may replace another node's record, so that two nodes that both claim a skill do not outbid each other
/// without end. A term is the revision of the issuer's ring map: the node with the older map yields.
struct Disputes: Sendable {
  /// The time in which a former owner that has the newest map releases its queues.
  private static let pause = Interval.seconds(1)
  /// A higher term is obeyed for so long. The map with that revision may have been lost with its node.
  private static let timeout = Interval.seconds(30)

  private var open: NameMap<(since: Instant, notBefore: Instant)>
  private var sweep = NameSweep()

  init(seed: UInt64) { open = NameMap(seed: seed) }

  var isEmpty: Bool { open.isEmpty }

  /// The open disputes, in turn.
  mutating func nextNames(_ limit: Int) -> [String] { sweep.nextInCycle(limit, of: open) }

  /// False: ask again later. `wasOutbid`: the other record has replaced one of this node's present claim.
  mutating func mayReplace(
    _ name: String, ofTerm theirs: UInt64, inTerm own: UInt64, wasOutbid: Bool, at now: Instant
  ) -> Bool {
    let resume = wasOutbid ? now + Self.pause : now
    var dispute = open[name] ?? (since: now, notBefore: theirs < own ? now : resume)
    let isBehind = theirs > own && now - dispute.since < Self.timeout
    if isBehind { dispute.notBefore = resume }
    let waits = isBehind || now < dispute.notBefore
    open[name] = waits ? dispute : nil
    return !waits
  }

  mutating func close(_ name: String) { open[name] = nil }
}
