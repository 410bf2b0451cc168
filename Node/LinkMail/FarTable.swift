internal import Base
internal import Engine

/// A session that uses channels of other nodes.
final class Far {
  let id: SessionID
  let principal: Principal
  let kind: SessionKind
  let producer: UInt64
  /// The number of the last publish.
  var number: UInt64 = 0
  var uses: [ChannelID: FarUse] = [:]
  /// The channel use that was last looked for: most sessions have one.
  private var recent: FarUse?
  /// Publishes not answered, and the bytes of their frames.
  private(set) var pending = 0
  private(set) var pendingBytes = 0
  var isPaused = false
  /// Too many bytes of the session's publishes wait for answers.
  var isCrowded = false
  /// The nodes that know the session: few.
  var opened: [NodeID] = []
  /// The nodes that asked for a pause; in `slowedBy` the nodes whose link is crowded.
  var pausedBy: Set<NodeID> = []
  var slowedBy: Set<NodeID> = []
  /// Bytes of credit that are still to be paid to nodes.
  private var due: [(node: NodeID, bytes: Int)] = []
  /// True while the session stands in the list of sessions whose credit (`due`) nodes have yet to
  /// hear of.
  var isIndebted = false
  /// The session's stream is over; the session stays until its publishes are answered.
  var isLeaving = false

  init(_ id: SessionID, _ principal: Principal, _ kind: SessionKind, producer: UInt64) {
    self.id = id
    self.principal = principal
    self.kind = kind
    self.producer = producer
  }

  @inline(__always) func find(_ channel: ChannelID) -> FarUse? {
    if let recent, recent.ref.id == channel { return recent }
    guard let found = uses[channel] else { return nil }
    recent = found
    return found
  }

  func keep(_ one: PendingPublish, for use: FarUse) {
    use.pending.append(one)
    pending += 1
    pendingBytes += one.publication.cost
  }

  func take(_ token: UInt64, of use: FarUse) -> PendingPublish? {
    guard let found = use.pending.take(token) else { return nil }
    pending -= 1
    pendingBytes -= found.publication.cost
    return found
  }

  /// Drops questions whose answers nobody wants any more; they may never come.
  func dropQuestions() {
    for use in uses.values where !use.pending.isEmpty {
      var rest = PendingQueue()
      use.pending.forEach { one in
        if one.publication.request?.isQuestion != true { return rest.append(one) }
        pending -= 1
        pendingBytes -= one.publication.cost
      }
      use.pending = rest
    }
  }

  /// Drops publishes that nobody will answer, as their owner has gone.
  func dropPending(of owner: NodeID) {
    for use in uses.values where use.owner == owner {
      use.pending.forEach { pendingBytes -= $0.publication.cost }
      pending -= use.pending.count
      use.pending = PendingQueue()
    }
  }

  /// Forgets channels that the session no longer uses.
  func dropIdle() {
    uses = uses.filter { $0.value.cursor != nil || !$0.value.pending.isEmpty || $0.value.waits }
    recent = nil
  }

  /// Forgets that the node knows the session, and the credit owed there. Returns whether the node
  /// knew it.
  func isOpened(noMore node: NodeID) -> Bool {
    due.removeAll { $0.node == node }
    guard let at = opened.firstIndex(of: node) else { return false }
    opened.remove(at: at)
    return true
  }

  func hasChannel(at node: NodeID) -> Bool { uses.values.contains { $0.owner == node } }

  /// Adds to the credit that is due to a node.
  /// - Returns: all that is due to the node now.
  func owe(_ bytes: Int, to node: NodeID) -> Int {
    if let at = due.firstIndex(where: { $0.node == node }) {
      due[at].bytes += bytes
      return due[at].bytes
    }
    due.append((node, bytes))
    return bytes
  }

  func takeDue(to node: NodeID) -> Int {
    guard let at = due.firstIndex(where: { $0.node == node }) else { return 0 }
    defer { due[at].bytes = 0 }
    return due[at].bytes
  }

  func takeDue() -> [(node: NodeID, bytes: Int)] {
    defer { for at in due.indices { due[at].bytes = 0 } }
    return due.filter { $0.bytes > 0 }
  }
}

/// A session's use of a channel.
final class FarUse {
  let ref: ChannelRef
  var owner: NodeID
  /// The owner refused the channel as not its own: no request is sent until a newer map names
  /// another.
  var waits = false
  /// Publishes up to this number were sent again: an earlier owner may have taken them without an answer.
  var doubtfulThrough: UInt64 = 0
  /// The numbers that were sent behind a publish which its producer may retry, before the refusal came.
  var behindRefusal: Range<UInt64> = 0..<0

  var hasPendingBehindRefusal: Bool {
    behindRefusal.contains { pending.find($0 | FarSessions.awaited) != nil }
  }
  var cursor: FarCursor?
  /// Publishes without an answer, in the order they came.
  fileprivate(set) var pending = PendingQueue()
  /// The channel's number at the owner that was last introduced to the channel and the session, and
  /// the round of introductions (`FarSessions`) in which that was.
  var number: UInt32 = 0
  var introducedTo = NodeID.none
  var introducedIn: UInt64 = 0

  init(_ ref: ChannelRef, _ owner: NodeID) {
    self.ref = ref
    self.owner = owner
  }

  /// Whether the message is one for the session's cursor: it did not come before, and is not the session's own.
  func accepts(_ delivery: Delivery, from own: UInt64) -> Bool {
    cursor?.accepts(delivery, isArchived: ref.archived, from: own) == true
  }
}

/// How far a session has come in a channel.
struct FarCursor {
  var start: Start
  var follow: Bool
  var limit: UInt64
  var token: UInt64
  /// The number of the last request for this cursor; the owner's answer repeats it, and messages
  /// that come before that answer are not for this cursor.
  var asked: UInt64 = 0
  /// The number of the first request for this cursor: an answer to any since is one for it.
  var first: UInt64 = 0
  var isAnswered = false
  /// The session has heard that it is subscribed.
  var isAnnounced = false
  /// The last sequence that came, or was there where it began; nil: not known yet.
  var last: UInt64?
  var count: UInt64 = 0
  /// The session's own messages from before the channel was another node's: they are not delivered
  /// to it.
  var own: [ClosedRange<UInt64>] = []

  mutating func accepts(_ delivery: Delivery, isArchived: Bool, from own: UInt64) -> Bool {
    let sequence = delivery.sequence
    // A channel that nobody keeps counts anew with another owner.
    guard isAnswered, sequence > last ?? 0 || !isArchived else { return false }
    last = sequence
    // The archive does not know the session that sent a message: producer and sequence tell.
    if delivery.producer == own || isOwn(sequence) { return false }
    count += 1
    return true
  }

  private func isOwn(_ sequence: UInt64) -> Bool {
    !own.isEmpty && own.contains { $0.contains(sequence) }
  }
}

/// The sessions of a loop by the index of their ids.
struct FarTable {
  private var slots: [Far?] = []
  /// Ended sessions whose place another one has: their publishes may still wait for answers.
  private var others: [SessionID: Far] = [:]
  private(set) var count = 0

  @inline(__always) subscript(_ id: SessionID) -> Far? {
    let index = id.index
    if index < slots.count, let found = slots[index], found.id == id { return found }
    return others.isEmpty ? nil : others[id]
  }

  mutating func insert(_ far: Far) {
    while slots.count <= far.id.index { slots.append(nil) }
    count += 1
    if slots[far.id.index] == nil {
      slots[far.id.index] = far
    } else {
      others[far.id] = far
    }
  }

  @discardableResult
  mutating func remove(_ id: SessionID) -> Far? {
    guard let found = self[id] else { return nil }
    if others.removeValue(forKey: id) == nil { slots[id.index] = nil }
    count -= 1
    return found
  }

  /// All sessions, in an order that depends only on their ids.
  var all: [Far] {
    slots.compactMap(\.self) + others.values.sorted { $0.id.value < $1.id.value }
  }
}
