import Base
import ClusterMessages
import Ring
import Store

// Rows of a copy stand where rows of an own slot would. A row in table `meta` tells them apart, and how good the copy is:
//
//     cc, slot u16    u64 owner, u64 epoch, u8 state (`State`), u64 incarnation, u64 position,
//                     u64 layout, u64 losses, u64 promised version, u64 promised epoch
//
// The last four are the copy's `CopyStanding`. A row without them has no vouch and no promise.
extension CopyKeeper {
  enum State: UInt8 {
    /// Something is missing: the copy is good for nothing yet.
    case partial = 1
    /// The copy is as the slot was at one moment, and has newer records, too.
    case ahead = 2
    /// The copy is as the slot was at one moment.
    case whole = 3
    /// The copy is whole, and the owner has stopped changing the slot to hand it over.
    case sealed = 4
  }

  struct Copy: Equatable {
    var owner: NodeID
    var epoch: UInt64
    var state: State
    /// The owner's incarnation, and the position of its log up to which the copy has every change.
    var incarnation: UInt64 = 0
    var position: UInt64 = 0
    var standing = CopyStanding()
    /// The run of the owner's process that sends changes of the slot; 0: none does.
    var run: UInt64 = 0
    /// The ownership epoch of that owner, which the copy is of once it is whole.
    var claimed: UInt64 = 0

    var rank: CopyRank { CopyRank(epoch: epoch, incarnation: incarnation, position: position) }

    /// Whether the owner handed the slot over for this ownership epoch, so that the copy lacks nothing.
    func isHandedOver(for next: UInt64) -> Bool { state == .sealed && next == epoch + 1 }

    /// Whether the copy won the failover that began this ownership epoch, so that it lacks no answered change.
    func isElected(for next: UInt64) -> Bool { state != .partial && standing.isElected(for: next) }

    func isVouched(in current: UInt64) -> Bool { epoch == current && standing.layout > 0 }

    mutating func advance(to next: UInt64, _ request: ClusterCopyRequest) {
      if incarnation == request.incarnation { position = max(position, next) }
    }
  }

  static let prefix = Array("cc".utf8)
  static func key(_ slot: UInt16) -> [UInt8] {
    prefix + bigEndianBytes(slot)
  }

  static func value(_ copy: Copy) -> [UInt8] {
    var row = ByteWriter(capacity: 65)
    row.append(bigEndian: copy.owner.value)
    row.append(bigEndian: copy.epoch)
    row.append(copy.state.rawValue)
    row.append(bigEndian: copy.incarnation)
    row.append(bigEndian: copy.position)
    row.append(bigEndian: copy.standing.layout)
    row.append(bigEndian: copy.standing.losses)
    row.append(bigEndian: copy.standing.promisedVersion)
    row.append(bigEndian: copy.standing.promisedEpoch)
    return row.array
  }

  /// Slots of which a data directory has copies. Blocks on the disk.
  static func slots(in store: Store) throws(Fault) -> Set<UInt16> {
    Set(
      try store.rows(.meta, prefix: prefix).filter { $0.key.count == 4 }
        .map { UInt16(bigEndianBytes: $0.key[2...]) })
  }

  /// Reads the rows of all copies. Blocks on the disk.
  static func copies(in store: Store) throws(Fault) -> [UInt16: Copy] {
    var found: [UInt16: Copy] = [:]
    for row in try store.rows(.meta, prefix: prefix) where row.key.count == 4 {
      let slot = UInt16(bigEndianBytes: row.key[2...])
      guard row.value.count == 33 || row.value.count == 65,
        let state = State(rawValue: row.value[16])
      else { throw unreadable(slot) }
      func word(at: Int) -> UInt64 {
        at < row.value.count ? UInt64(bigEndianBytes: row.value[at..<at + 8]) : 0
      }
      found[slot] = Copy(
        owner: NodeID(word(at: 0)), epoch: word(at: 8), state: state, incarnation: word(at: 17),
        position: word(at: 25),
        standing: CopyStanding(
          layout: word(at: 33), losses: word(at: 41), promisedVersion: word(at: 49),
          promisedEpoch: word(at: 57)))
    }
    return found
  }

  static func unreadable(_ slot: UInt16) -> Fault {
    Fault(.damaged, "the row about the copy of slot \(slot) cannot be read")
  }
}
