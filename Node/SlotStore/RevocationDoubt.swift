package import Base
package import Engine
package import Store

/// What a node has done about the losses of slots with accounts. Table `meta` has it under `la`: u8 version, 1, then `since`
/// and three marks, each a base and a time (64 bits each; times are nanoseconds since 1970).
package struct RevocationDoubt: Sendable, Equatable {
  /// Stands for all losses up to a base and a time. Either alone could cover a later loss: clocks differ, and two elections
  /// may pick one base.
  package struct Mark: Sendable, Equatable {
    package var base: UInt64 = 0
    package var wall = Instant.zero

    package func covers(_ loss: SlotLossRow) -> Bool { loss.base <= base && loss.wall <= wall }

    package mutating func raise(base: UInt64, wall: Instant) {
      self.base = max(self.base, base)
      self.wall = max(self.wall, wall)
    }
  }

  /// Revocations from this time on may be lost; zero: there is no warning.
  private var since = Instant.zero
  /// The losses that this node has warned of.
  private var warned = Mark()
  /// The losses after which an operator has repeated the revocations.
  package private(set) var confirmed = Mark()
  /// The losses about which every node has been asked.
  package var reviewed = Mark()

  package static let key = Array("la".utf8)

  package init() {}

  package init(in store: Store) throws(Fault) {
    guard let value = try store.get(.meta, key: Self.key) else { return }
    guard value.count == 57, value[0] == 1 else {
      throw Fault(.damaged, "the row about lost revocations cannot be read")
    }
    func time(_ at: Int) -> Instant {
      Instant(nanoseconds: Int64(bigEndianBytes: value[at..<at + 8]))
    }
    func mark(_ at: Int) -> Mark {
      Mark(base: UInt64(bigEndianBytes: value[at..<at + 8]), wall: time(at + 8))
    }
    since = time(1)
    warned = mark(9)
    confirmed = mark(25)
    reviewed = mark(41)
  }

  package var value: [UInt8] {
    var bytes = [1] + bigEndianBytes(since.nanoseconds)
    for mark in [warned, confirmed, reviewed] {
      bytes += bigEndianBytes(mark.base) + bigEndianBytes(mark.wall.nanoseconds)
    }
    return bytes
  }

  private static func isRecent(_ time: Instant, at wall: Instant) -> Bool {
    wall - time < .seconds(Limits.restoredWarningDays * 86_400)
  }

  /// Whether an earlier loss still calls for a warning.
  package func isOpen(_ loss: SlotLossRow, at wall: Instant) -> Bool {
    Self.isRecent(loss.wall, at: wall) && !confirmed.covers(loss)
  }

  /// The time from which an operator has to repeat revocations; nil: there is no warning.
  package func repeatSince(at wall: Instant) -> Instant? {
    since != .zero && Self.isRecent(warned.wall, at: wall) ? since : nil
  }

  /// Begins a warning, or widens the present one.
  package mutating func warn(of loss: SlotLossRow, since time: Instant, at wall: Instant) {
    since = min(time, repeatSince(at: wall) ?? time)
    warned.raise(base: loss.base, wall: loss.wall)
  }

  /// Ends the warning, also for the slots of other nodes that move here later.
  package mutating func confirm(highestBase: UInt64, at wall: Instant) {
    since = .zero
    confirmed.raise(base: max(highestBase, warned.base), wall: max(wall, warned.wall))
  }
}
