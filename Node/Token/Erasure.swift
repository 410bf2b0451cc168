public import Base

/// The state of a deleted tenant's channels and usage. Its name is free once they are erased.
///
/// A pending row can come back after the name was given to a later tenant: from a backup, or from a stale replica. So the
/// row bounds what it may erase. Invariant: the erasure is done only after every node's clock has passed the cutoff, so all
/// messages of a later tenant are newer than the cutoff of any row of this one.
///
/// This assumes that no clock is set back across the cutoff.
public enum Erasure: Equatable, Sendable {
  /// Channels may remain, and may be a later tenant's: an operator decides.
  case retained
  /// Channels whose last message is not newer than the cutoff (wall clock) are being erased.
  case pending(cutoff: Instant)
  case done

  /// The cutoff's distance from the deletion: it covers the publishes that are in flight.
  public static let margin = Interval.milliseconds(500)

  // A deleted tenant has no quota, so its row and its view carry this in the quota's place, which older nodes preserve.
  init(_ quota: TokenQuota) {
    switch quota.tokensPerDay {
    case 1: self = .pending(cutoff: Instant(nanoseconds: Int64(clamping: quota.bytesPerDay)))
    case 2: self = .done
    default: self = .retained
    }
  }

  var quota: TokenQuota {
    switch self {
    case .retained: .unlimited
    case .pending(let cutoff):
      TokenQuota(bytesPerDay: UInt64(clamping: cutoff.nanoseconds), tokensPerDay: 1)
    case .done: TokenQuota(tokensPerDay: 2)
    }
  }
}

extension TenantRecord {
  /// nil: the tenant is not deleted.
  var erasure: Erasure? { state == .deleted ? Erasure(quota) : nil }

  /// The time of its deletion, which is in its quota's place too; nil: it is not deleted, or by 0.3.0, or again after a restore.
  var deleted: Instant? {
    guard state == .deleted, quota.messagesPerDay != 0 else { return nil }
    return Instant(nanoseconds: Int64(clamping: quota.messagesPerDay))
  }

  mutating func setErasure(_ erasure: Erasure, deleted: Instant?) {
    quota = erasure.quota
    quota.messagesPerDay = UInt64(clamping: deleted?.nanoseconds ?? 0)
  }
}

extension TenantView {
  /// nil: the tenant is not deleted. Of a deleted one, `channels` counts those that are erased.
  public var erasure: Erasure? { state == .deleted ? Erasure(quota) : nil }
}

/// The findings of one pass of an erasure over all nodes.
public struct ErasurePass: Equatable, Sendable {
  /// Passes after which an erasure ends although a replica lags, or strangers publish under `--auth open`.
  public static let most = 25

  public let cutoff: Instant
  /// Channels before the cutoff that the pass has found, erased or not.
  public var found = 0
  /// The latest message after the cutoff; nil: there is none.
  public var newest: Instant?
  /// The earliest of the nodes' clocks.
  public var clock = Instant.distantFuture
  /// False: the nodes' maps differed, so a slot may have been in no node's answer.
  public var isComplete = true

  public init(cutoff: Instant) { self.cutoff = cutoff }

  /// Whether the pass has seen every message up to the cutoff.
  public var isConclusive: Bool { isComplete && clock > cutoff }
}
