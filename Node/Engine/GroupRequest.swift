public import Base
internal import Codec

/// What a publication asks of its channel as the delivery service of an MLS group, besides a place for a message. It goes the
/// way of every publish: across nodes, through a slot's hand-over, answered once.
public final class GroupRequest: Sendable {
  public enum Kind: Sendable {
    /// Keeps these with the commit that they come with, if the epoch gate takes it.
    case bundle(CommitBundle)
    /// Declares the commit of an epoch void that stands at this sequence, and opens its epoch again.
    case repair(epoch: UInt64, sequence: UInt64)
    /// Asks for the first Welcome behind a sequence that is for this key package. `waits`: it may come yet.
    case welcome(reference: [UInt8], after: UInt64, waits: Bool)
    /// Asks for the GroupInfo of the latest epoch.
    case groupInfo
  }
  public let kind: Kind

  public init(_ kind: Kind) { self.kind = kind }

  /// Bytes that it counts in queues.
  public var cost: Int {
    if case .bundle(let bundle) = kind { return bundle.bytes }
    return 0
  }

  /// Asks for something that is kept, and changes nothing.
  public var isQuestion: Bool {
    switch kind {
    case .welcome, .groupInfo: true
    case .bundle, .repair: false
    }
  }

  /// Declares a commit void. Whoever does so second hears that it is, whoever did it first.
  public var isRepair: Bool {
    if case .repair = kind { return true }
    return false
  }

  /// The publication of a request that brings no message of its own.
  public static func publication(_ kind: Kind, token: UInt64) -> Publication {
    let empty = Bytes(
      [0] + bigEndianBytes(UInt32(Limits.suffixBytes))
        + [UInt8](repeating: 0, count: Limits.suffixBytes))
    return Publication(
      frame: empty, hasSuffix: true, type: 0, token: token, request: GroupRequest(kind))
  }
}

/// What `GroupRequest.welcome` and `.groupInfo` found.
public struct GroupAnswer: Sendable, Equatable {
  /// A Welcome, or a GroupInfo, as its publisher gave it.
  public var bytes: Bytes
  /// The place of its commit: whoever joins by it reads on from there.
  public var sequence: UInt64
  /// The epoch that the commit began.
  public var epoch: UInt64
  public var generation: UInt32
  public init(bytes: Bytes, sequence: UInt64, epoch: UInt64, generation: UInt32) {
    self.bytes = bytes
    self.sequence = sequence
    self.epoch = epoch
    self.generation = generation
  }
}

/// The Welcomes for those that a commit adds, and the GroupInfo of the epoch that it begins. Read are only the parts that stand
/// in the clear (RFC 9420 sections 12.4.3 and 12.4.3.1): whom a Welcome is for, and the group and epoch of a GroupInfo.
public struct CommitBundle: Sendable {
  public struct Welcome: Sendable {
    public let bytes: Bytes
    /// The KeyPackageRefs of those it lets in.
    public let references: [[UInt8]]
  }
  public let welcomes: [Welcome]
  /// nil: the commit came without one.
  public let groupInfo: Bytes?
  /// The epoch of the GroupInfo; 0 without one.
  public let infoEpoch: UInt64
  /// The group of the GroupInfo; empty without one.
  public let infoGroup: [UInt8]

  /// Bytes of all parts.
  public var bytes: Int { welcomes.reduce(groupInfo?.count ?? 0) { $0 + $1.bytes.count } }
  public var references: Int { welcomes.reduce(0) { $0 + $1.references.count } }

  /// - Parameter groupInfo: empty: none.
  public init(welcomes: [[UInt8]], groupInfo: [UInt8]) throws(Fault) {
    var read: [Welcome] = []
    for (at, bytes) in welcomes.enumerated() {
      guard let references = MLSWelcome.references(bytes) else {
        throw Fault(
          .badRequest, "welcomes[\(at)] is no MLSMessage with a Welcome (RFC 9420 section 12.4.3.1)"
        )
      }
      read.append(Welcome(bytes: Bytes(bytes), references: references))
    }
    self.welcomes = read
    if groupInfo.isEmpty {
      self.groupInfo = nil
      infoEpoch = 0
      infoGroup = []
      return
    }
    guard let info = MLSGroupInfo.read(groupInfo) else {
      throw Fault(
        .badRequest, "group_info is no MLSMessage with a GroupInfo (RFC 9420 section 12.4.3)")
    }
    self.groupInfo = Bytes(groupInfo)
    infoEpoch = info.epoch
    infoGroup = info.group
  }
}

/// The relay's own word in a channel that a commit is void. It stands in the place of that commit, and where its epoch was
/// opened again: a message whose payload is the commit's sequence. To a client that does not know it it is one that cannot
/// be decrypted.
public enum VoidMarker {
  /// The session message type of records and deliveries: no client's message has it.
  public static let type: UInt8 = 0xff
  public static let payloadType = "application/x-posthouse-void"

  /// - Parameter commit: the sequence of the void commit.
  static func frame(_ ref: ChannelRef, of commit: UInt64) -> Bytes {
    let payload = bigEndianBytes(commit)
    let made = unsafe payload.withUnsafeBytes { bytes in
      ChannelName(ref.name).flatMap {
        unsafe SkytaleFrame.make(
          org: $0.org, namespace: $0.namespace, service: $0.service, messageType: 1,
          payloadType: payloadType, payload: bytes)
      }
    }
    return made ?? Bytes([0] + bigEndianBytes(UInt32(16)) + payload + bigEndianBytes(UInt64(0)))
  }

  /// The void commit's sequence; nil: the message is none of the relay's own.
  public static func commit(type: UInt8, payload: [UInt8]) -> UInt64? {
    type == VoidMarker.type && payload.count == 8 ? UInt64(bigEndianBytes: payload[...]) : nil
  }
}
