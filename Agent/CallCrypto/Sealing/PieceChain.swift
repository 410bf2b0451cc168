package import AgentBase
import Base
package import BaseCrypto
import ChannelMessages
import Codec
import Digest
package import MLSCrypto

private let suite = CipherSuite.calls

/// Seals or opens the pieces of one request or result. Each is bound to the call, its place, the piece before it and whether it
/// is the last, so the relay can neither drop, reorder nor mix them. Nonces are random, as attempts share a key.
///
/// With an `authentication` key the nonce is a MAC of the piece instead, as in SIV (RFC 5297). Whoever has only `key` then cannot
/// forge a piece, and a worker of 0.2.0 still opens it.
package struct PieceChain {
  static let tagBytes = 16
  /// Enough for the associated data of a call's piece, and for what its MAC adds.
  private static let associatedBytes = 64
  private let key: Secret
  let id: [UInt8]
  private var authentication: Secret?
  package private(set) var count: UInt32 = 0
  /// The tag of the last piece, in a value that requires no allocation; nil before the first.
  private var lastTag: InlineArray<16, UInt8>?

  /// The tag of the last piece; empty before the first.
  var previous: [UInt8] { lastTag.map { tag in tag.indices.map { tag[$0] } } ?? [] }

  package init(key: Secret, id: [UInt8], authentication: Secret? = nil) {
    self.authentication = authentication
    self.key = key
    self.id = id
  }

  package mutating func restart() { resume(after: 0, tag: []) }

  /// Goes on after so many pieces, the last of which has this tag.
  mutating func resume(after pieces: UInt32, tag: [UInt8]) {
    count = pieces
    lastTag = Self.tag(of: tag[...])
  }

  /// Returns a key for one purpose beside the chain, such as one question's answer.
  func derivedKey(for label: String, _ name: [UInt8] = []) -> Secret {
    suite.expand(key, label: label, context: id + name, count: suite.keyBytes)
  }

  private static func tag(of sealed: ArraySlice<UInt8>) -> InlineArray<16, UInt8>? {
    guard sealed.count >= tagBytes else { return nil }
    return InlineArray<16, UInt8> { sealed[sealed.endIndex - tagBytes + $0] }
  }

  private func associated(_ isLast: Bool) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.associatedBytes)
    appendAssociated(isLast, to: &bytes)
    return bytes
  }

  private func appendAssociated(_ isLast: Bool, to bytes: inout [UInt8]) {
    bytes += id
    bytes.append(bigEndian: count)
    bytes.append(isLast ? 1 : 0)
    guard let lastTag else { return }
    for index in lastTag.indices { bytes.append(lastTag[index]) }
  }

  /// Returns `prefix`, the nonce and the ciphertext, for which the data is copied once. `head`: the encoded `CallHead` of a
  /// request's first piece.
  package mutating func seal(
    _ piece: Piece, head: [UInt8]? = nil, after prefix: [UInt8] = [], random: RandomPool? = nil
  )
    throws(CryptoFault) -> [UInt8]
  {
    let start = prefix.count + suite.nonceBytes
    var bytes: [UInt8] = []
    bytes.reserveCapacity(start + 5 + (head?.count ?? 0) + piece.data.count + Self.tagBytes)
    bytes += prefix
    bytes += repeatElement(0, count: suite.nonceBytes)
    bytes.append(piece.form)
    if let head {
      bytes.append(bigEndian: UInt32(head.count))
      bytes += head
    }
    bytes += piece.data
    let nonce =
      authenticator(of: piece.form, bytes[(start + 1)...], isLast: piece.isLast)
      ?? random?.bytes(suite.nonceBytes) ?? Random.bytes(suite.nonceBytes)
    bytes.replaceSubrange(prefix.count..<start, with: nonce)
    try suite.seal(key, nonce: nonce, associated: associated(piece.isLast), &bytes, from: start)
    count += 1
    lastTag = Self.tag(of: bytes[...])
    return bytes
  }

  package mutating func open(_ bytes: ArraySlice<UInt8>, isLast: Bool) throws(CryptoFault) -> Piece
  {
    guard bytes.count > suite.nonceBytes + Self.tagBytes else { throw .notAuthentic }
    var plain = try suite.openPayload(
      key, nonce: Array(bytes.prefix(suite.nonceBytes)), associated: associated(isLast),
      bytes.dropFirst(suite.nonceBytes))
    let form = plain.removeFirst()
    let piece = Piece(form: form, data: plain, isLast: isLast)
    try authenticate(piece, sealed: bytes)
    count += 1
    lastTag = Self.tag(of: bytes)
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
    guard let expected = authenticator(of: piece.form, piece.data[...], isLast: piece.isLast) else {
      return
    }
    guard constantTimeEqual(expected, Array(sealed.prefix(suite.nonceBytes))) else {
      throw .notAuthentic
    }
  }

  private func authenticator(of form: UInt8, _ data: ArraySlice<UInt8>, isLast: Bool) -> [UInt8]? {
    guard let authentication else { return nil }
    var head: [UInt8] = []
    head.reserveCapacity(Self.associatedBytes)
    head.append(bigEndian: UInt64(id.count))
    appendAssociated(isLast, to: &head)
    head.append(form)
    var mac: [UInt8] = suite.mac(authentication, after: head, data)
    mac.removeLast(mac.count - suite.nonceBytes)
    return mac
  }

  /// A report of progress stands outside the chain. Its associated data has a length that no piece's has.
  private var forProgress: PieceChain { PieceChain(key: key, id: id + Array("progress".utf8)) }

  package func seal(progress: Piece) throws(CryptoFault) -> [UInt8] {
    var chain = forProgress
    return try chain.seal(Piece(form: progress.form, data: progress.data, isLast: true))
  }

  /// Returns nil unless the bytes are a report on this call.
  package func open(progress: [UInt8]) -> Payload? {
    var chain = forProgress
    guard let piece = try? chain.open(progress[...], isLast: true) else { return nil }
    return Payload.Kind(rawValue: piece.form & Piece.kindBits).map { Payload(piece.data, kind: $0) }
  }
}

/// A keyed hash of a request's kinds and bytes, by which the relay tells whether an idempotency key is reused. It is a hash chain
/// over blocks of a fixed size, so it does not depend on how the request is cut into pieces.
package struct RequestDigest {
  private static let blockBytes = 64 << 10
  /// The hash so far, then the bytes that it does not cover.
  private var block: [UInt8]
  private var kind: UInt8 = 0

  package init(resultKey: [UInt8]) {
    block = suite.hash(Array("posthouse request digest".utf8) + resultKey)
  }

  package var value: UInt64 { UInt64(shortening: suite.hash(block + [kind])) }

  package mutating func add(_ piece: Piece) {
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

extension [UInt8] {
  /// Unlike `bigEndianBytes`, this makes no array.
  fileprivate mutating func append<Number: FixedWidthInteger>(bigEndian number: Number) {
    for shift in stride(from: Number.bitWidth - 8, through: 0, by: -8) {
      append(UInt8(truncatingIfNeeded: number >> shift))
    }
  }
}

extension UInt64 {
  /// The first 64 bits of a hash, but never 0, which means none on the wire.
  package init(shortening hash: [UInt8]) {
    self = Swift.max(hash.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }, 1)
  }
}

extension Piece {
  /// Takes the head off a request's first piece.
  mutating func takeHead() throws(CryptoFault) -> CallHead {
    let end = Int(clamping: 4 + data.prefix(4).reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
    guard end <= data.count, let head = try? CallHead(decoding: Array(data[4..<end])),
      head.resultKey.count == suite.keyBytes
    else { throw .notAuthentic }
    data = Array(data[end...])
    return head
  }
}
