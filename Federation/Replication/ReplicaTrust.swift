/// The evidence that a disk has forgotten nothing of a slot, from the weakest to the strongest. The raw values are stored.
///
/// A snapshot of the volume goes unnoticed if no running witness remembers a later write, no voter contradicts it, and it looks
/// trustworthy. That is a snapshot of a stopped node, or one that keeps the files' identity, as block devices do; under
/// `written` the latter only within one boot. Messages whose only other replica is down, or answers too late, are then lost
/// silently. Before 0.5.0, `synced` assumes that every node syncs.
public enum ReplicaTrust: UInt8, Comparable, CaseIterable, Sendable {
  /// The rows come from a backup.
  case restored = 1
  /// The disk is known to lack writes: it has replaced a lost one, or the end of its log was given up.
  case replaced = 2
  /// The disk may lack acknowledged writes.
  case unproven = 3
  /// The disk has every write that it has acknowledged, except those of calls that their callers can submit again. It may lack
  /// later ones.
  case synced = 4
  /// The disk has every write.
  case intact = 5

  /// The facts that a node finds at its start.
  public struct Evidence: Equatable, Sendable {
    public var isBackup = false
    /// An operator has given up the end of the log.
    public var hasTornTail = false
    public var stoppedCleanly = false
    /// The directory has the files of the last run, and not copies of them.
    public var hasSameFiles = false
    /// The kernel and the device are those of the last run, so its unsynced writes have survived.
    public var hasSameBoot = false
    /// The last run synced its writes before it acknowledged them.
    public var wasSynced = false
    public init() {}
  }

  /// Judges a disk at a start. A slot keeps the lowest trust of all starts since it was last elected or brought in sync.
  public init(_ evidence: Evidence) {
    if evidence.isBackup {
      self = .restored
    } else if evidence.hasTornTail {
      self = .replaced
    } else if evidence.stoppedCleanly || evidence.hasSameFiles && evidence.hasSameBoot {
      self = .intact
    } else {
      self = evidence.hasSameFiles && evidence.wasSynced ? .synced : .unproven
    }
  }

  /// Whether the replica's vote counts towards a proof that nothing is lost.
  public var isTrustworthy: Bool { self >= .synced }

  /// The trust that is left to an owner at rank `own` once another replica has shown `other`. Only a power cut explains a newer
  /// replica, and only within one run: writes leave while the owner syncs them. Otherwise the volume was set back.
  public func witnessed(own: ReplicaRank, other: ReplicaRank) -> ReplicaTrust {
    let isSameRun = own.epoch == other.epoch && own.incarnation == other.incarnation
    return other <= own || self == .synced && isSameRun ? self : min(self, .unproven)
  }

  public static func < (a: ReplicaTrust, b: ReplicaTrust) -> Bool { a.rawValue < b.rawValue }
}
