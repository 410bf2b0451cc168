import Base

/// The owner's log, at the index where a replica's log ends.
public enum OwnerEntry: Sendable, Equatable {
  case present(mark: UInt64)
  /// Retention has dropped the entry or its record, so the logs cannot be compared.
  case trimmed
  /// The owner's log ends before the index, or cannot be read.
  case missing
}

// These rules decide whether a replica is set aside before it is overwritten or deleted. A failed read never proves logs equal.
extension ReplicaHolding {
  /// This mark equals none of an owner's, which are odd, or 0 where the log has no entry.
  private static let unknownMark: UInt64 = 2

  /// Records where the replica's log ends. A value is nil if it cannot be read; the end then matches no entry of an owner.
  public mutating func setEnd(last: UInt64?, mark: UInt64?) {
    self.last = last ?? Limits.maxSequence
    self.mark = mark ?? Self.unknownMark
  }

  /// Whether entries that this replica has and its owner lacks may have been acknowledged: it has missed the unclean election
  /// that gave the slot its `base`, or its owner acknowledges alone. Otherwise they were only in flight.
  /// `base` is nil if the owner cannot read it.
  public func mayHaveLostMessages(base: UInt64?, isRollback: Bool, hasQuorum: Bool) -> Bool {
    guard last > 0, !isPartial else { return false }
    guard let base else { return true }
    return self.base < base ? !isRollback : isOfOwner && !hasQuorum
  }

  /// Whether the owner may lack the replica's last entry. After an election that the replica has missed, a trimmed entry may be
  /// one that the owner has written at the same index since.
  public func differs(from entry: OwnerEntry, base: UInt64?) -> Bool {
    entry == .trimmed ? self.base < base ?? .max : entry != .present(mark: mark)
  }
}
