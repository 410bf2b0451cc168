internal import Base
internal import BaseCrypto
internal import ChannelMessages
internal import Codec
internal import Digest
internal import MLSCrypto

private let suite = ChannelEngine.suite

/// Seals or opens the pieces of one request or result. Each is bound to the call, its place, the piece before it and whether it
/// is the last, so the relay can neither drop, reorder nor mix them. Nonces are random, as attempts share a key.
///
/// With an `authentication` key the nonce is a MAC of the piece instead, as in SIV (RFC 5297). Whoever has only `key` then cannot
/// forge a piece, and a worker of 0.2.0 still opens it.
struct PieceChain {
  private static let tagBytes = 16
  private let key: Secret
  private let id: [UInt8]
  private var authentication: Secret?
  private(set) var count: UInt32 = 0
  private var previous: [UInt8] = []

  init(key: Secret, id: [UInt8], authentication: Secret? = nil) {
    self.authentication = authentication
    self.key = key
    self.id = id
  }

  mutating func restart() {
    count = 0
    previous = []
  }

  /// The overload of `suffix` that returns an array would walk over every byte of the piece.
  private static func tag(of sealed: ArraySlice<UInt8>) -> [UInt8] {
    Array(sealed[(sealed.endIndex - tagBytes)...])
  }

  private func associated(_ isLast: Bool) -> [UInt8] {
    id + bigEndianBytes(count) + [isLast ? 1 : 0] + previous
  }

  /// `head`: of a request's first piece.
  mutating func seal(_ piece: Piece, head: CallHead? = nil) throws(CryptoFault) -> [UInt8] {
    var plain = [piece.form]
    if let head = head?.encoded() { plain += bigEndianBytes(UInt32(head.count)) + head }
    plain += piece.data
    let nonce = authenticator(of: plain, isLast: piece.isLast) ?? Random.bytes(suite.nonceBytes)
    let sealed = try suite.seal(key, nonce: nonce, associated: associated(piece.isLast), plain)
    count += 1
    previous = Self.tag(of: sealed[...])
    return nonce + sealed
  }

  mutating func open(_ bytes: ArraySlice<UInt8>, isLast: Bool) throws(CryptoFault) -> Piece {
    guard bytes.count > suite.nonceBytes + Self.tagBytes else { throw .notAuthentic }
    let plain = try suite.open(
      key, nonce: Array(bytes.prefix(suite.nonceBytes)), associated: associated(isLast),
      Array(bytes.dropFirst(suite.nonceBytes)))
    let piece = Piece(
      form: plain.readable(0..<1)[0], data: plain.readable(1..<plain.count), isLast: isLast)
    try authenticate(piece, sealed: bytes)
    count += 1
    previous = Self.tag(of: bytes)
    return piece
  }

  /// Authenticates the first piece after it was opened, as its head leads to the key, and from then on every piece.
  mutating func require(authentication key: Secret, first: Piece, sealed: ArraySlice<UInt8>)
    throws(CryptoFault)
  {
    authentication = key
    var start = self
    start.restart()
    try start.authenticate(first, sealed: sealed)
  }

  private func authenticate(_ piece: Piece, sealed: ArraySlice<UInt8>) throws(CryptoFault) {
    guard let expected = authenticator(of: [piece.form], piece.data, isLast: piece.isLast) else {
      return
    }
    guard constantTimeEqual(expected, Array(sealed.prefix(suite.nonceBytes))) else {
      throw .notAuthentic
    }
  }

  private func authenticator(of plain: [UInt8], _ rest: [UInt8] = [], isLast: Bool) -> [UInt8]? {
    guard let authentication else { return nil }
    var content = bigEndianBytes(UInt64(id.count)) + associated(isLast)
    content.reserveCapacity(content.count + plain.count + rest.count)
    content += plain
    content += rest
    return Array(suite.mac(authentication, content).prefix(suite.nonceBytes))
  }

  /// A report of progress stands outside the chain. Its associated data has a length that no piece's has.
  private var forProgress: PieceChain { PieceChain(key: key, id: id + Array("progress".utf8)) }

  func seal(progress: Piece) throws(CryptoFault) -> [UInt8] {
    var chain = forProgress
    return try chain.seal(Piece(form: progress.form, data: progress.data, isLast: true))
  }

  /// Returns nil unless the bytes are a report on this call.
  func open(progress: [UInt8]) -> Payload? {
    var chain = forProgress
    guard let piece = try? chain.open(progress[...], isLast: true) else { return nil }
    return Payload.Kind(rawValue: piece.form & Piece.kindBits).map { Payload(piece.data, kind: $0) }
  }
}

/// A keyed hash of a request's kinds and bytes, by which the relay tells whether an idempotency key is reused. It is a hash chain
/// over blocks of a fixed size, so it does not depend on how the request is cut into pieces.
struct RequestDigest {
  private static let blockBytes = 64 << 10
  /// The hash so far, then the bytes that it does not cover.
  private var block: [UInt8]
  private var kind: UInt8 = 0

  init(resultKey: [UInt8]) {
    block = suite.hash(Array("posthouse request digest".utf8) + resultKey)
  }

  var value: UInt64 { UInt64(shortening: suite.hash(block + [kind])) }

  mutating func add(_ piece: Piece) {
    let next = piece.form & Piece.kindBits
    if next == 0 { return }
    if kind != 0, kind != next { endBlock() }
    kind = next
    var rest = piece.data[...]
    while !rest.isEmpty {
      let part = rest.prefix(Self.blockBytes - block.count)
      block += part
      rest = rest.dropFirst(part.count)
      if block.count == Self.blockBytes { endBlock() }
    }
    // The values 1 and 2 are not the value 12.
    if kind == Payload.Kind.json.rawValue, piece.form & Piece.continued == 0 { endBlock() }
  }

  private mutating func endBlock() { block = suite.hash(block + [kind]) }
}

extension UInt64 {
  /// The first 64 bits of a hash, but never 0, which means none on the wire.
  init(shortening hash: [UInt8]) {
    self = Swift.max(hash.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }, 1)
  }
}

extension Piece {
  /// Takes the head off a request's first piece.
  mutating func takeHead() throws(CryptoFault) -> CallHead {
    let end = 4 + data.prefix(4).reduce(0) { $0 << 8 | Int($1) }
    guard end <= data.count, let head = try? CallHead(decoding: Array(data[4..<end])),
      head.resultKey.count == suite.keyBytes
    else { throw .notAuthentic }
    data.removeFirst(end)
    return head
  }
}
