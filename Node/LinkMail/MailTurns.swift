internal import Base
internal import Engine

/// The mail that waits for a slow link. Tenants take turns, and so do the independent mails of a tenant. A large mail leaves in
/// parts, between which others pass. Mails that share a session or a channel keep their order, as does all mail of SLIM.
///
/// A link delivers numbered mail in order, so mail gets its number only when it leaves here. A connection with a short round
/// trip counts as fast until it has been saturated once, and mail that was numbered by then is not overtaken. When more than 32
/// MiB wait, the excess is numbered at once. A node of 0.3.0 gets each mail whole.
public struct MailTurns {
  /// The bytes of a part, and of a tenant's turn: 65 ms at 1 Mbit/s.
  public static let partBytes: Int = 8 << 10
  /// The bytes that a waiting mail counts for besides its cost.
  private static let entryBytes: Int = 256

  /// Both nodes number their own sessions and channels, so each direction has its own keys.
  private enum Key: Hashable {
    case session(SessionID, toOwner: Bool)
    case channel(UInt32, toOwner: Bool)
    case slim
  }

  private struct Entry {
    let mail: LinkMail
    let cost: Int
    let tenant: String
    let keys: [Key]
    /// The number of keys on which an earlier mail waits, and the mails that directly follow this one on a key.
    var blockers: Int = 0
    var successors: [UInt64] = []
    /// Set once a part has left, with the offset of the next one.
    var encoded: Bytes?
    var offset: Int = 0
  }

  private var entries: [UInt64: Entry] = [:]
  private var lastID: UInt64 = 0
  private var lastOfKey: [Key: UInt64] = [:]
  /// Each tenant's mails without blockers. No line is empty, and `turns` has each line's tenant once.
  private var ready: [String: Fifo<UInt64>] = [:]
  private var turns = Fifo<String>()
  /// The bytes that the first of `turns` has sent in its turn.
  private var spent: Int = 0
  public private(set) var bytes: Int = 0

  public init() {}

  public var isEmpty: Bool { bytes == 0 }

  /// `tenant` and `isSlim` describe the mail's channel; empty and false for a mail without one.
  public mutating func append(_ mail: LinkMail, cost: Int, tenant: String, isSlim: Bool) {
    lastID += 1
    let keys: [Key] = Self.keys(of: mail) + (isSlim ? [.slim] : [])
    var entry = Entry(mail: mail, cost: cost, tenant: tenant, keys: keys)
    for key in keys {
      guard let earlier = lastOfKey.updateValue(lastID, forKey: key), earlier != lastID else {
        continue
      }
      entries[earlier]?.successors.append(lastID)
      entry.blockers += 1
    }
    entries[lastID] = entry
    bytes += cost + Self.entryBytes
    if entry.blockers == 0 { makeReady(lastID, of: tenant) }
  }

  /// Returns the mail or the part whose turn it is. `mayCut`: the peer reads parts.
  public mutating func next(mayCut: Bool) -> LinkMail? {
    guard let tenant = turns.first, let id = ready[tenant]?.pop(), var entry = entries[id] else {
      return nil
    }
    defer { passTurn(of: tenant) }
    guard entry.encoded != nil || mayCut && entry.cost > Self.partBytes else {
      spent += entry.cost
      remove(entry, id)
      return entry.mail
    }
    let part: MailPart = Self.cut(&entry, id)
    spent += part.bytes.count
    if part.isLast {
      remove(entry, id)
    } else {
      entries[id] = entry
      makeReady(id, of: tenant)
    }
    return .part(part)
  }

  /// Returns the mails that have not left whole, oldest first.
  public mutating func takeAll() -> [LinkMail] {
    exchange(&self, with: MailTurns()).entries.sorted { $0.key < $1.key }.map(\.value.mail)
  }

  private static func cut(_ entry: inout Entry, _ id: UInt64) -> MailPart {
    let whole: Bytes = entry.encoded ?? encode(entry.mail)
    let range: Range<Int> = entry.offset..<min(entry.offset + partBytes, whole.count)
    entry.encoded = whole
    entry.offset = range.upperBound
    let bytes: Bytes = unsafe whole.withUnsafeBytes {
      unsafe Bytes(UnsafeRawBufferPointer(rebasing: $0[range]))
    }
    return MailPart(
      transfer: id, offset: UInt32(range.lowerBound), isLast: range.upperBound == whole.count,
      bytes: bytes)
  }

  private static func encode(_ mail: LinkMail) -> Bytes {
    var writer = ByteWriter()
    mail.write(&writer)
    return writer.bytes
  }

  private mutating func makeReady(_ id: UInt64, of tenant: String) {
    if ready[tenant] == nil { turns.append(tenant) }
    ready[tenant, default: Fifo()].append(id)
  }

  private mutating func passTurn(of tenant: String) {
    let hasMore: Bool = ready[tenant]?.isEmpty == false
    if hasMore, spent < Self.partBytes { return }
    spent = 0
    turns.pop()
    if hasMore { turns.append(tenant) } else { ready[tenant] = nil }
  }

  private mutating func remove(_ entry: Entry, _ id: UInt64) {
    entries[id] = nil
    bytes -= entry.cost + Self.entryBytes
    for key in entry.keys where lastOfKey[key] == id { lastOfKey[key] = nil }
    for successor in entry.successors {
      entries[successor]?.blockers -= 1
      if let next = entries[successor], next.blockers == 0 { makeReady(successor, of: next.tenant) }
    }
  }

  private static func keys(of mail: LinkMail) -> [Key] {
    let channel: [Key] = mail.channelNumber.map { [.channel($0.number, toOwner: $0.toOwner)] } ?? []
    switch mail {
    case .opened(let id, _, _), .request(let id, _, _), .credit(let id, _), .closed(let id):
      return channel + [.session(id, toOwner: true)]
    case .channel: return channel
    case .deliver(let ids, _, _): return channel + ids.map { .session($0, toOwner: false) }
    case .event(let id, _), .answers(let id, _, _, _, _), .notOwner(let id, _, _, _):
      return channel + [.session(id, toOwner: false)]
    case .live, .interest, .sync, .synced, .slimReplay, .slimReplayable: return [.slim]
    case .part: invariantFailure("a part of a mail waits for a turn of its own")
    }
  }
}

extension LinkMail {
  /// The mail's channel. `toOwner`: the sender has given the number, not the receiver.
  public var channelNumber: (number: UInt32, toOwner: Bool)? {
    switch self {
    case .channel(let number, _, _), .request(_, let number, _): (number, true)
    case .deliver(_, let number, _), .answers(_, let number, _, _, _),
      .notOwner(_, let number, _, _), .event(_, .answer(let number, _, _, _)),
      .event(_, .subscribed(let number, _, _, _)), .event(_, .readEnded(let number)):
      (number, false)
    default: nil
    }
  }
}
