public import Base

/// The kind of an MLS message by its clear header (RFC 9420 section 6). The relay reads no more
/// than this.
public enum MLSKind: UInt8, Sendable {
  case none = 0
  case application = 1
  case proposal = 2
  case commit = 3
  case other = 4
}

/// The acknowledgement a publisher asks for.
public enum Durability: UInt8, Sendable, Comparable {
  /// In the write-ahead log: survives kill -9.
  case written = 1
  /// fdatasync'ed: survives a power cut.
  case synced = 2
  public static func < (a: Durability, b: Durability) -> Bool { a.rawValue < b.rawValue }
}

/// The identity of a channel, as far as the engine knows it. Made once per name by the host and
/// shared.
public final class ChannelRef: Sendable {
  public let id: ChannelID
  public let family: Family
  /// Canonical name; for Skytale `org/namespace/service`.
  public let name: String
  public let org: String
  /// The tenant that `org` names.
  public let tenant: TenantID
  /// False: relay-through, nothing kept, delivered at once.
  public let archived: Bool

  public init(
    id: ChannelID, family: Family, name: String, org: String, tenant: TenantID, archived: Bool
  ) {
    self.id = id
    self.family = family
    self.name = name
    self.org = org
    self.tenant = tenant
    self.archived = archived
  }
}

/// One message on its way into a channel.
public struct Publication: Sendable {
  /// gRPC prefix (5 bytes), then the SLIM message as it is stored and delivered. For Skytale its last
  /// `Limits.suffixBytes` are the tail of the payload and take the sequence when it is known.
  public var frame: Bytes
  /// True when the frame ends in a suffix to patch.
  public var hasSuffix: Bool
  /// Session message type as on the wire of its family.
  public var type: UInt8
  public var mls: MLSKind
  /// MLS epoch from the clear header; 0 when there is none.
  public var epoch: UInt64
  /// First 16 bytes of SHA-256 of the MLS message, for commits only: "the same bytes".
  public var digest: (UInt64, UInt64)
  /// 0: no retry protection.
  public var producer: UInt64
  public var producerSequence: UInt64
  public var durability: Durability
  /// The token comes back in the answer. 0: no answer wanted unless it is a commit. `counted`: a
  /// stream's written publishes are answered by their number.
  public var token: UInt64
  public static let counted = UInt64.max
  /// What it asks besides a place for its message; nil for nearly all.
  public var request: GroupRequest?
  /// Frames of further messages, in order: each is like the first one but for its bytes.
  public private(set) var more: [Bytes] = []
  private var moreBytes = 0
  /// Names the header that all its frames begin with, as the session's host knows it; 0: they may differ.
  public var header: UInt64 = 0

  /// Counts the messages.
  public var count: Int { 1 &+ more.count }
  /// Bytes of all its frames.
  public var frameBytes: Int { frame.count &+ moreBytes }

  /// Bytes that it holds while it is on its way.
  public var cost: Int {
    guard let request else { return frameBytes }
    return frameBytes + request.cost
  }

  /// The publish asks for nothing but a place for its message: others like it can go with it.
  public var isPlain: Bool {
    producer == 0 && request == nil && mls != .commit && type != VoidMarker.type
      && (token == 0 || token == Publication.counted)
  }

  /// Joins the next publish of the session to this plain publish.
  /// - Returns: false: the next one differs, or there are enough.
  public mutating func join(_ next: borrowing Publication) -> Bool {
    guard next.token == token, next.mls == mls, next.epoch == epoch, next.hasSuffix == hasSuffix,
      next.durability == durability, next.producer == 0, next.request == nil, next.more.isEmpty
    else { return false }
    return join(next.frame, type: next.type, header: next.header)
  }

  /// Takes a frame whose publish is like this one but for type and header.
  public mutating func join(_ next: Bytes, type: UInt8, header: UInt64) -> Bool {
    let bytes = next.count
    guard type == self.type, bytes >= Publication.leastBytes(hasSuffix),
      bytes <= Publication.mostBytes, count < Limits.joinedMessages,
      frameBytes &+ bytes <= Limits.joinedBytes
    else { return false }
    more.append(next)
    moreBytes &+= bytes
    if header != self.header { self.header = 0 }
    return true
  }

  /// The bytes that a frame must have, and may have.
  static func leastBytes(_ hasSuffix: Bool) -> Int {
    RecordHeader.framePrefix + (hasSuffix ? Limits.suffixBytes : 0)
  }
  static let mostBytes = Limits.messageBytes + RecordHeader.framePrefix

  /// Calls the body with each message by itself.
  public func forEachMessage(_ body: (Publication) -> Void) {
    var one = self
    one.more = []
    one.moreBytes = 0
    body(one)
    for frame in more {
      one.frame = frame
      body(one)
    }
  }

  public init(
    frame: Bytes, hasSuffix: Bool, type: UInt8, mls: MLSKind = .none, epoch: UInt64 = 0,
    digest: (UInt64, UInt64) = (0, 0), producer: UInt64 = 0, producerSequence: UInt64 = 0,
    durability: Durability = .written, token: UInt64 = 0, request: GroupRequest? = nil
  ) {
    self.frame = frame
    self.hasSuffix = hasSuffix
    self.type = type
    self.mls = mls
    self.epoch = epoch
    self.digest = digest
    self.producer = producer
    self.producerSequence = producerSequence
    self.durability = durability
    self.token = token
    self.request = request
  }
}

/// One stored message, as a cursor gets it.
public struct Delivery: Sendable {
  public var sequence: UInt64
  public var frame: Bytes
  public var type: UInt8
  public var mls: MLSKind
  public var epoch: UInt64
  public var generation: UInt32
  public var producer: UInt64
  public var producerSequence: UInt64
  /// Wall clock of the record's commit window.
  public var wall: Instant
  /// True when the frame ends in a suffix that holds the sequence.
  public var hasSuffix: Bool
  /// The session that published it; nil when the message was read from the archive.
  public var publisher: SessionID?

  public init(
    sequence: UInt64, frame: Bytes, type: UInt8, mls: MLSKind, epoch: UInt64, generation: UInt32,
    producer: UInt64, producerSequence: UInt64, wall: Instant, hasSuffix: Bool,
    publisher: SessionID? = nil
  ) {
    self.publisher = publisher
    self.sequence = sequence
    self.frame = frame
    self.type = type
    self.mls = mls
    self.epoch = epoch
    self.generation = generation
    self.producer = producer
    self.producerSequence = producerSequence
    self.wall = wall
    self.hasSuffix = hasSuffix
  }
}

/// Where a new subscriber starts.
public enum Start: Sendable, Equatable {
  /// Only what comes after the subscription.
  case live
  /// At the oldest commit inside the replay window (or everything, when the window is `all`), paced.
  case replay
  /// At the last so many messages.
  case last(UInt64)
  /// At a sequence (0 or 1: the oldest kept), as fast as the subscriber takes it.
  case sequence(UInt64)
}
