import Base

/// A step of what an owner tells a node that follows its slots. Rows go as operations of a `WriteSet`.
public enum CopyStep: Sendable, Equatable {
  /// The node is to follow the slot; it answers how much of it it has.
  case claim(UInt16, epoch: UInt64)
  /// The node passes over changes of the slot from here on, until it is claimed again.
  case leave(UInt16)
  /// Entries of the slot's log with their records. `anew`: in place of everything that is there.
  case log(UInt16, [UInt8], anew: Bool)
  /// Rows beside the log. `isFirst`: in place of those that are there.
  case state(UInt16, [UInt8], isFirst: Bool)
  /// The copy is whole as of this position of the owner's log, and stays so with every change that follows.
  case whole(UInt16, position: UInt64)
  /// The slot changes no more until it is claimed again: the node may become its owner without a loss.
  case seal(UInt16)
  /// The copy has every answered change, and the owner waits for majorities of this map version's followers. Layout 0: the
  /// owner answers without the copy.
  case vouch(UInt16, layout: UInt64)
  /// Changes of slots that are followed, in the order in which they were made. `isOpen`: the next step has more of the same
  /// write, to be made together with these; when that is no such step, the rest was dropped, and these are not to be made.
  /// `position`: of the last write among them.
  case changes([UInt8], isOpen: Bool, position: UInt64)

  var bytes: Int {
    switch self {
    case .claim, .leave, .whole, .seal, .vouch: 32
    case .log(_, let rows, _), .state(_, let rows, _): 32 + rows.count
    case .changes(let rows, _, _): 32 + rows.count
    }
  }
  var slot: UInt16? {
    switch self {
    case .claim(let slot, _), .leave(let slot), .log(let slot, _, _), .state(let slot, _, _),
      .whole(let slot, _), .seal(let slot), .vouch(let slot, _):
      slot
    case .changes: nil
    }
  }
}

/// One request to a follower.
public struct CopyRequest: Sendable, Equatable {
  public var steps: [CopyStep]
  /// The follower answers once the steps are on its disk.
  public var isSynced: Bool
}

/// A follower's report on its copy of a slot.
public struct CopyHolding: Sendable, Equatable {
  public var slot: UInt16
  /// The node cannot follow the slot yet: its map is older, or the slot is on its way to it.
  public var isLater: Bool
  /// The last index of its log of the slot; 0: there is none.
  public var last: UInt64
  /// Tells that entry from one that another owner wrote under the same index.
  public var mark: UInt64
  /// The follower has no row of the slot.
  public var isEmpty: Bool
  /// The follower has a good copy from this owner, of the same ownership.
  public var isOfOwner = false
  /// The copy lacks rows, and could not be served.
  public var isPartial = false
  /// The base of the slot's last loss, as the copy knows it; 0: none.
  public var base: UInt64 = 0
  /// The copy could win a failover in this ownership.
  public var isVouched = false
  public init(slot: UInt16, isLater: Bool, last: UInt64, mark: UInt64, isEmpty: Bool) {
    self.slot = slot
    self.isLater = isLater
    self.last = last
    self.mark = mark
    self.isEmpty = isEmpty
  }
}

/// The point from which a copy is brought up, by the owner's disk.
public enum CopyStart: Sendable, Equatable {
  /// Owner and follower have no rows.
  case empty
  /// The follower has the log up to this index.
  case behind(UInt64)
  /// The follower's copy does not belong to the slot's log here.
  case anew
  /// The follower has what this node's disk has lost: its copy is left as it is.
  case newer
  /// Another follower's copy is made anew at the moment, or the slot cannot be read here: this one stays until later.
  case later
}

public enum CopyEffect: Sendable, Equatable {
  /// Compare the follower's copies with the slots here: `receiveStarts`.
  case compare([CopyHolding], ticket: UInt64)
  /// Read the slot's log behind this index, about `Limits.copyPageBytes` of it: `receiveLog`.
  case readLog(UInt16, after: UInt64, ticket: UInt64)
  /// Read the rest of the log, and every row beside it: `receiveState`. `isFresh`: the node had nothing that belongs to the log.
  case readState(UInt16, after: UInt64, isFresh: Bool, ticket: UInt64)
}

/// Operations in pieces that go out as one step each.
struct OperationPieces: Sendable {
  private(set) var pieces: [CopyStep] = []
  private(set) var bytes = 0
  private var last: [UInt8] = []
  private var lastWrite: UInt64 = 0
  /// Twice the size of the piece before: an array that grows step by step is copied at each.
  private var expectedBytes = 0

  /// `write`: the position of the operation's write.
  mutating func append(
    _ operation: UnsafeRawBufferPointer, of write: UInt64, pageBytes: Int
  ) {
    if last.count >= pageBytes { close(isOpen: write == lastWrite) }
    if last.isEmpty { last.reserveCapacity(expectedBytes) }
    unsafe last.append(contentsOf: operation)
    lastWrite = write
    bytes += operation.count
  }

  private mutating func close(isOpen: Bool) {
    pieces.append(.changes(last, isOpen: isOpen, position: lastWrite))
    last = []
  }

  /// Takes all pieces out.
  mutating func take() -> [CopyStep] {
    if !last.isEmpty {
      expectedBytes = 2 * last.count
      close(isOpen: false)
    }
    defer { (pieces, bytes, lastWrite) = ([], 0, 0) }
    return pieces
  }
}
