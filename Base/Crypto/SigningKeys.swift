public import Base
internal import FoundationEssentials

/// One HS256 key.
public struct SigningKey: Sendable {
  /// Names the key in a JWT's `kid`: 8 random bytes in base32.
  public let kid: String
  /// 32 random bytes.
  public let secret: Secret
  /// Wall clock.
  public let created: Instant
  /// The cluster had evicted this many nodes before it made the key, so none of those has it.
  public fileprivate(set) var evictions: Int = 0

  public static func make(now: Instant) -> SigningKey {
    SigningKey(kid: Text.base32(Random.bytes(8)), secret: .random(32), created: now)
  }

  fileprivate func made(after evictions: Int) -> SigningKey {
    var key: SigningKey = self
    key.evictions = evictions
    return key
  }
}

/// The keys of JWTs: the current one signs; the previous, the current and the next one verify. Kept in `signing-keys.json`,
/// mode 0600, outside the database. The nodes of a cluster have the same ones.
public struct SigningKeys: Sendable {
  public static let fileName = "signing-keys.json"
  /// Bytes of the file at most.
  static let fileBytes = 64 << 10
  /// Older retired keys are dropped, so that the file stays below `fileBytes`.
  static let maximumRetired: Int = 128

  /// A key that an evicted node has. It verifies only admin tokens that the cluster lists.
  public struct Retired: Sendable {
    public let key: SigningKey
    /// The key lasts for as many of an operator's rotations as it would have without the eviction.
    fileprivate let rotationsLeft: Int
  }

  public private(set) var current: SigningKey
  public private(set) var previous: SigningKey?
  /// Signs as soon as every node of the cluster has it.
  public private(set) var next: SigningKey?
  /// Rises with each change in a cluster; 0: these are of no cluster.
  public private(set) var edition: UInt64
  /// The oldest comes first.
  public private(set) var retired: [Retired]

  public init(
    current: SigningKey, previous: SigningKey? = nil, next: SigningKey? = nil, edition: UInt64 = 0,
    retired: [Retired] = []
  ) {
    self.current = current
    self.previous = previous
    self.next = next
    self.edition = edition
    self.retired = retired
  }

  /// The keys that verify JWTs.
  public var verifying: [SigningKey] { [current, previous, next].compactMap(\.self) }

  /// The key that a `kid` names.
  public func key(_ kid: String) -> SigningKey? {
    if kid == current.kid { return current }
    if let previous, kid == previous.kid { return previous }
    if let next, kid == next.kid { return next }
    return nil
  }

  /// Reads the file at `path`; makes it with a fresh key when there is none.
  public static func loadOrCreate(path: String, now: Instant) throws(Fault) -> SigningKeys {
    if let there = try load(path: path) { return there }
    let fresh = SigningKeys(current: .make(now: now))
    try fresh.save(path: path)
    return fresh
  }

  /// nil when there is no file.
  public static func load(path: String) throws(Fault) -> SigningKeys? {
    guard let bytes = try PrivateFile.read(path, limit: fileBytes) else { return nil }
    guard let file = try? JSONDecoder().decode(File.self, from: Data(bytes)), file.version == 1,
      let current = file.current.key
    else { throw Fault(.damaged, "\(path) is not a signing-key file of version 1") }
    var previous: SigningKey?
    if let row = file.previous {
      guard let key = row.key else {
        throw Fault(.damaged, "\(path): the previous key is malformed")
      }
      previous = key
    }
    return SigningKeys(
      current: current, previous: previous, next: file.next?.key, edition: file.edition ?? 0,
      retired: file.retiredKeys)
  }

  /// Signs with a fresh key from now on; the key before it still verifies, the one before that no more.
  /// On disk before it returns.
  public mutating func rotate(path: String, now: Instant) throws(Fault) {
    let next = SigningKeys(
      current: .make(now: now).made(after: current.evictions), previous: current,
      edition: edition > 0 ? edition + 1 : 0, retired: Self.rotating(retired))
    try next.save(path: path)
    self = next
  }

  // MARK: in a cluster

  /// The same keys as the first ones of a cluster, for the node that founds it.
  public func bootstrapped() -> SigningKeys {
    edition > 0
      ? self
      : SigningKeys(current: current, previous: previous, next: next, edition: 1, retired: retired)
  }

  /// Adds a next key, which all nodes get before it signs. A next key that is there already stays.
  public func announcing(_ key: @autoclosure () -> SigningKey) -> SigningKeys {
    SigningKeys(
      current: current, previous: previous, next: next ?? key().made(after: current.evictions),
      edition: next == nil ? edition + 1 : edition, retired: retired)
  }

  /// The announced key signs; the key before it still verifies, the one before that no more.
  /// `isRequested`: an operator waits for a rotation, so a replacement counts as one.
  public func activating(isRequested: Bool = false) -> SigningKeys {
    guard let next else { return self }
    let isReplacement: Bool = next.evictions != current.evictions
    var known: [Retired] = retired
    if isReplacement {
      if let previous, !known.contains(where: { $0.key.kid == previous.kid }) {
        known.append(Retired(key: previous, rotationsLeft: 1))
      }
      known.append(Retired(key: current, rotationsLeft: 2))
    }
    if isRequested || !isReplacement { known = Self.rotating(known) }
    return SigningKeys(
      current: next, previous: current, edition: edition + 1,
      retired: known.suffix(Self.maximumRetired))
  }

  private static func rotating(_ retired: [Retired]) -> [Retired] {
    retired.filter { $0.rotationsLeft > 1 }.map {
      Retired(key: $0.key, rotationsLeft: $0.rotationsLeft - 1)
    }
  }

  // MARK: after an eviction

  /// Returns whether an evicted node may have a key that verifies JWTs. A key that claims more evictions than the cluster's
  /// comes from another cluster's backup.
  public func isExposed(evictions: Int) -> Bool {
    verifying.contains { $0.evictions != evictions }
  }

  /// Begins a replacement, which `activating` and `droppingPrevious` complete. An earlier next key is exposed, and is dropped.
  public func announcing(replacement key: SigningKey, evictions: Int) -> SigningKeys {
    SigningKeys(
      current: current, previous: previous, next: key.made(after: evictions), edition: edition + 1,
      retired: retired)
  }

  /// The previous key verifies no more JWTs.
  public func droppingPrevious() -> SigningKeys {
    SigningKeys(current: current, next: next, edition: edition + 1, retired: retired)
  }

  /// The keys for another node of the cluster, over a connection that is as secret as the file.
  public var encoded: [UInt8] { json.map { [UInt8]($0) } ?? [] }

  /// Reads the keys that another node sent as `encoded`; nil when the bytes are no such set, or of no cluster.
  public init?(decoding bytes: [UInt8]) {
    guard bytes.count <= SigningKeys.fileBytes,
      let file = try? JSONDecoder().decode(File.self, from: Data(bytes)), file.version == 1,
      let current = file.current.key, let edition = file.edition, edition > 0
    else { return nil }
    self.init(
      current: current, previous: file.previous?.key, next: file.next?.key, edition: edition,
      retired: file.retiredKeys)
  }

  // MARK: the file

  public func save(path: String) throws(Fault) {
    guard let data = json else { throw Fault(.internal, "signing keys cannot be encoded") }
    try PrivateFile.write(path, [UInt8](data) + [0x0a])
  }

  private var json: Data? {
    let file = File(
      version: 1, current: File.Key(current), previous: previous.map { File.Key($0) },
      next: next.map { File.Key($0) }, edition: edition > 0 ? edition : nil,
      retired: retired.isEmpty ? nil : retired.map { File.Key($0.key, $0.rotationsLeft) })
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
    return try? encoder.encode(file)
  }

  private struct File: Codable {
    struct Key: Codable {
      var kid: String
      var secret: String
      /// Seconds since 1970.
      var created: Int64
      var evictions: Int?
      /// Only a retired key has this.
      var rotationsLeft: Int?

      init(_ key: SigningKey, _ rotationsLeft: Int? = nil) {
        self.rotationsLeft = rotationsLeft
        evictions = key.evictions == 0 ? nil : key.evictions
        kid = key.kid
        secret = key.secret.withUnsafeBytes { Text.base64url($0) }
        created = key.created.nanoseconds / 1_000_000_000
      }

      var key: SigningKey? {
        guard let bytes = Text.base64urlDecode(secret), bytes.count == 32, !kid.isEmpty,
          created >= 0, created < Int64.max / 1_000_000_000
        else { return nil }
        return SigningKey(
          kid: kid, secret: Secret(bytes), created: Instant(nanoseconds: created * 1_000_000_000),
          evictions: evictions ?? 0)
      }
    }
    var version: Int
    var current: Key
    var previous: Key?
    var next: Key?
    var edition: UInt64?
    var retired: [Key]?

    var retiredKeys: [Retired] {
      (retired ?? []).suffix(SigningKeys.maximumRetired).compactMap { row in
        row.key.map { Retired(key: $0, rotationsLeft: min(row.rotationsLeft ?? 1, 2)) }
      }
    }
  }
}
