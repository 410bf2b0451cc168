/// Bytes of payloads in flight, by their stage in a node. A stage waits only for later ones, so two nodes that forward to each
/// other cannot deadlock.
public struct PayloadBytes: Equatable, Sendable {
  /// Incomplete or unread messages of clients.
  public var arriving: Int
  /// Requests that wait for the queue's owner.
  public var forwarded: Int
  /// Entries that wait for their commit.
  public var writing: Int
  /// Reads of the disk, and responses that wait for their client.
  public var leaving: Int

  public init(arriving: Int = 0, forwarded: Int = 0, writing: Int = 0, leaving: Int = 0) {
    self.arriving = arriving
    self.forwarded = forwarded
    self.writing = writing
    self.leaving = leaving
  }

  public var total: Int { inStreams + writing }
  /// The bytes that closing streams can free.
  public var inStreams: Int { arriving + forwarded + leaving }

  /// The sum of the stages' differences.
  public func distance(to other: PayloadBytes) -> Int {
    let inbound: Int = abs(arriving - other.arriving) + abs(forwarded - other.forwarded)
    return inbound + abs(writing - other.writing) + abs(leaving - other.leaving)
  }

  fileprivate mutating func replace(_ old: PayloadBytes, with new: PayloadBytes) {
    arriving += new.arriving - old.arriving
    forwarded += new.forwarded - old.forwarded
    writing += new.writing - old.writing
    leaving += new.leaving - old.leaving
  }
}

/// Shares the memory for payloads in flight, a quarter of the node's limit, among tenants.
///
/// A piece comes either from a client or from the disk. Pacing these two therefore bounds the responses too, and a queue's
/// engine knows nothing of it. A client is paced by deferring its ACKs, which stops its pieces and nothing else.
///
/// Streams count against their own tenant, and reads and entries against the queue's. So a slow caller of another tenant's
/// skill never delays that tenant's reads. All tenants of a peer cluster count as one.
///
/// Pacing cannot bound a client that ignores its window, many `Attach` streams that each begin a large message, or many
/// readers of one result. When the streams hold more than the whole budget, the largest tenant loses its largest streams.
public struct PayloadBudget: Sendable {
  /// The least allowance. A stage that is below it takes another piece of any size.
  private static let leastAllowance: Int = 512 << 10

  public let budgetBytes: Int
  public private(set) var used = PayloadBytes()
  /// No value is empty.
  private var tenants: [String: PayloadBytes] = [:]

  public init(limitBytes: Int) { budgetBytes = limitBytes / 4 }

  /// Takes the change of one stream or queue.
  public mutating func replace(_ old: PayloadBytes, with new: PayloadBytes, of tenant: String) {
    var bytes: PayloadBytes = tenants[tenant] ?? PayloadBytes()
    bytes.replace(old, with: new)
    tenants[tenant] = bytes == PayloadBytes() ? nil : bytes
    used.replace(old, with: new)
  }

  /// `host`: the tenant whose queue gets this tenant's requests, if that is another one.
  public func share(of tenant: String, calling host: String? = nil) -> PayloadShare {
    let own: PayloadBytes = tenants[tenant] ?? PayloadBytes()
    let ofHost: PayloadBytes = host.flatMap { tenants[$0] } ?? PayloadBytes()
    let isOverflowing: Bool =
      used.inStreams > budgetBytes && tenants.values.allSatisfy { $0.inStreams <= own.inStreams }
    return PayloadShare(
      used: own, allowance: allowance(at: own),
      isHostBehind: ofHost.writing >= allowance(at: ofHost), isOverflowing: isOverflowing)
  }

  /// Each stage of a tenant may fill a fifth of what the other tenants leave.
  private func allowance(at own: PayloadBytes) -> Int {
    max((budgetBytes - (used.total - own.total)) / 5, Self.leastAllowance)
  }
}

/// The decisions about one tenant's payloads, at one moment.
public struct PayloadShare: Sendable {
  public let used: PayloadBytes
  /// The bytes for each stage.
  public let allowance: Int
  /// The tenant calls another one, whose uncommitted entries fill their allowance.
  public let isHostBehind: Bool
  /// Slowing has not kept the node within its budget, and this tenant has the most. It loses streams.
  public let isOverflowing: Bool

  public var admitsRead: Bool { used.leaving < allowance }

  /// The same for a queue that sends no large pieces. Its pages and small calls need not wait for a slow reader of another queue.
  public var admitsLightRead: Bool { used.leaving < allowance / 4 * 7 }

  /// Whether any stream may add to the incomplete messages. Otherwise one at a time does, so that messages are completed.
  public var admitsArrivals: Bool { used.arriving < allowance }

  /// Whether the later stages can take a large request. `mayForward`: it comes from an agent, and not from another node.
  public func admitsRequest(mayForward: Bool) -> Bool {
    // Reads fill one allowance of `leaving`, and must not starve requests.
    guard !isHostBehind, used.writing < allowance, used.leaving < 2 * allowance else {
      return false
    }
    return !mayForward || used.forwarded < allowance
  }

  /// Whether a stream that goes on sending large requests is read no further.
  public var stopsReading: Bool { isHostBehind || used.writing >= 2 * allowance }

  /// Whether a stream with these bytes holds up other streams of its tenant.
  public func isHeldUp(by stream: PayloadBytes) -> Bool {
    stream.leaving > 0 && !admitsRead || stream.arriving > 0 && !admitsArrivals
  }
}
