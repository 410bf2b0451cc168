public import Base

/// A step of what an owner tells a node that follows its slots. Rows go as operations of a `WriteSet`.
public enum ReplicaStep: Sendable, Equatable {
  /// The node is to follow the slot; it answers how much of it it has.
  case claim(UInt16, epoch: UInt64)
  /// The node passes over changes of the slot from here on, until it is claimed again.
  case leave(UInt16)
  /// Entries of the slot's log with their records. `anew`: in place of everything that is there.
  case log(UInt16, [UInt8], anew: Bool)
  /// Rows beside the log. `isFirst`: in place of those that are there.
  case state(UInt16, [UInt8], isFirst: Bool)
  /// The replica is in sync as of this position of the owner's log, and stays so with every change that follows.
  case inSync(UInt16, position: UInt64)
  /// The slot changes no more until it is claimed again: the node may become its owner without a loss.
  case seal(UInt16)
  /// The replica has every acknowledged change, and the owner waits for quorums of this map version's followers. Layout 0: the
  /// owner answers without the replica.
  case mark(UInt16, layout: UInt64)
  /// Changes of slots that are followed, in the order in which they were made. `isOpen`: the next step has more of the same
  /// write, to be made together with these; when that is no such step, the rest was dropped, and these are not to be made.
  /// `position`: of the last write among them.
  case changes([UInt8], isOpen: Bool, position: UInt64)

  var bytes: Int { 32 + rows.count }
  var rows: [UInt8] {
    switch self {
    case .claim, .leave, .inSync, .seal, .mark: []
    case .log(_, let rows, _), .state(_, let rows, _), .changes(let rows, _, _): rows
    }
  }
  var isCompleteChanges: Bool {
    if case .changes(_, isOpen: false, _) = self { true } else { false }
  }
  var slot: UInt16? {
    switch self {
    case .claim(let slot, _), .leave(let slot), .log(let slot, _, _), .state(let slot, _, _),
      .inSync(let slot, _), .seal(let slot), .mark(let slot, _):
      slot
    case .changes: nil
    }
  }
}

/// One request to a follower.
public struct ReplicaRequest: Sendable, Equatable {
  public struct Header: Sendable, Equatable {
    /// The owner's process, and its place among the owner's runs.
    public var run: UInt64
    public var incarnation: UInt64
    /// Rises with each new request of the process.
    public var number: UInt64
    /// The number of a request that was in flight when this one left, and must be applied first; 0: there was none.
    public var after: UInt64

    public init(run: UInt64, incarnation: UInt64, number: UInt64, after: UInt64 = 0) {
      self.run = run
      self.incarnation = incarnation
      self.number = number
      self.after = after
    }
  }

  public var header: Header
  public var steps: [ReplicaStep]
  /// The follower answers once the steps are on its disk.
  public var isSynced: Bool
  /// The rows that need not be sent, by the index of their step.
  public var parcels: [Int: [ParcelRange]] = [:]

  public init(
    _ header: Header = Header(run: 0, incarnation: 0, number: 0), steps: [ReplicaStep],
    isSynced: Bool
  ) {
    self.header = header
    self.steps = steps
    self.isSynced = isSynced
  }

  /// Whether the request has nothing but changes, so that nothing outside the follower's engine decides on it.
  public var isPlain: Bool { steps.allSatisfy { $0.slot == nil } }
}

/// A follower's answer to a request.
public struct ReplicaAnswer: Sendable, Equatable {
  /// The follower's process.
  public var run: UInt64
  /// The answers to claims, and the slots whose steps were refused.
  public var holdings: [ReplicaHolding]
  /// The slots whose changes were not applied.
  public var passedOver: [UInt16]
  /// The requests that the follower accepts at a time.
  public var window: Int
  /// The follower is stopping, or its disk is full.
  public var declinesSlots = false
  /// False: the follower runs version 0.3.0 or older.
  public var acceptsParcels: Bool = false
  /// The longest pause between requests that the follower asks for; 0: it names none.
  public var heartbeat = Interval(nanoseconds: 0)

  public init(
    run: UInt64, holdings: [ReplicaHolding] = [], passedOver: [UInt16] = [], window: Int = 1
  ) {
    self.run = run
    self.holdings = holdings
    self.passedOver = passedOver
    self.window = window
  }
}

/// A follower's report on its replica of a slot.
public struct ReplicaHolding: Sendable, Equatable {
  public var slot: UInt16
  /// The node cannot follow the slot yet: its map is older, or the slot is on its way to it.
  public var isLater: Bool
  /// The last index of its log of the slot; 0: there is none.
  public var last: UInt64
  /// Tells that entry from one that another owner wrote under the same index.
  public var mark: UInt64
  /// The follower has no row of the slot.
  public var isEmpty: Bool
  /// The follower has a good replica from this owner, of the same ownership.
  public var isOfOwner = false
  /// The replica lacks rows, and could not be served.
  public var isPartial = false
  /// The base of the slot's last loss, as the replica knows it; 0: none.
  public var base: UInt64 = 0
  /// The replica could win a failover in this ownership.
  public var isMarked = false
  public init(
    slot: UInt16, isLater: Bool = false, last: UInt64 = 0, mark: UInt64 = 0, isEmpty: Bool = false
  ) {
    self.slot = slot
    self.isLater = isLater
    self.last = last
    self.mark = mark
    self.isEmpty = isEmpty
  }
}

/// The point from which a replica is brought up, by the owner's disk.
public enum ReplicaStart: Sendable, Equatable {
  /// Owner and follower have no rows.
  case empty
  /// The follower has the log up to this index.
  case behind(UInt64)
  /// The follower's replica does not belong to the slot's log here.
  case anew
  /// The comparison has also read all that the follower lacks, as `readState` would. `anew`: the replica is replaced.
  case read(state: [[UInt8]], log: [UInt8], anew: Bool)
  /// The follower has what this node's disk has lost: its replica is left as it is.
  case newer
  /// Another follower's replica is made anew at the moment, or the slot cannot be read here: this one stays until later.
  case later
}

/// A read of the owner's disk.
public enum ReplicaRead: Sendable, Equatable {
  /// Compare the follower's replicas with the slots here.
  case compare([ReplicaHolding], ticket: UInt64)
  /// Read the slot's log behind this index, about `Limits.replicationPageBytes` of it.
  case readLog(UInt16, after: UInt64, ticket: UInt64)
  /// Read the rest of the log, and every row beside it. `isFresh`: the node had nothing that belongs to the log.
  case readState(UInt16, after: UInt64, isFresh: Bool, ticket: UInt64)

  public var ticket: UInt64 {
    switch self {
    case .compare(_, let ticket), .readLog(_, _, let ticket), .readState(_, _, _, let ticket):
      ticket
    }
  }
}

/// The result of a `ReplicaRead`.
public enum ReplicaReadResult: Sendable {
  case starts([UInt16: ReplicaStart], of: [ReplicaHolding])
  /// Operations that write the log up to an index. `isNear`: little or nothing is left.
  case log([UInt8], through: UInt64, isNear: Bool)
  /// Operations that write all rows beside the log, a page each, and those that write the rest of the log.
  case state([[UInt8]], log: [UInt8])
  case failed

  public var bytes: Int {
    switch self {
    case .starts, .failed: 0
    case .log(let rows, _, _): rows.count
    case .state(let parts, let log): parts.reduce(log.count) { $0 + $1.count }
    }
  }
}

/// Operations in pieces that go out as one step each.
struct OperationPieces: Sendable {
  private(set) var pieces: [ReplicaStep] = []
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
  mutating func take() -> [ReplicaStep] {
    if !last.isEmpty {
      expectedBytes = 2 * last.count
      close(isOpen: false)
    }
    defer {
      pieces = []
      bytes = 0
      lastWrite = 0
    }
    return pieces
  }
}
