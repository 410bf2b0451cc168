internal import CNgtcp2
internal import Loop

/// A connection id (RFC 9000 section 5.1): packets carry it, so that a connection is found whatever address they come from.
struct ConnectionName: Hashable {
  /// Bytes of those that are made here.
  static let bytes = 16

  private var words: (UInt64, UInt64, UInt32) = (0, 0, 0)
  private var count: UInt8 = 0

  /// nil: longer than version 1 allows.
  init?(_ start: UnsafePointer<UInt8>?, _ count: Int) {
    guard let start, count <= 20 else { return nil }
    self.count = UInt8(count)
    withUnsafeMutableBytes(of: &words) {
      $0.copyMemory(from: UnsafeRawBufferPointer(start: start, count: count))
    }
  }

  init(_ name: ngtcp2_cid) {
    count = UInt8(clamping: min(name.datalen, 20))
    withUnsafeBytes(of: name.data) { from in
      withUnsafeMutableBytes(of: &words) { [count] in
        $0.copyMemory(from: UnsafeRawBufferPointer(rebasing: from[..<Int(count)]))
      }
    }
  }

  static func random(_ lane: Lane = Lane()) -> ngtcp2_cid {
    var name = ngtcp2_cid()
    var bytes = [UInt8](repeating: 0, count: self.bytes)
    gnutls_rnd(GNUTLS_RND_RANDOM, &bytes, bytes.count)
    bytes[0] = lane.mark(bytes[0])
    ngtcp2_cid_init(&name, bytes, bytes.count)
    return name
  }

  static func == (a: Self, b: Self) -> Bool { a.words == b.words && a.count == b.count }

  func hash(into hasher: inout Hasher) {
    hasher.combine(words.0)
    hasher.combine(words.1)
  }
}

/// The head of a packet by which a peer asks for a connection.
struct AcceptedPacket {
  private(set) var head: ngtcp2_pkt_hd
  /// The name that the peer gave the connection in its very first packet, when a Retry came in between.
  private(set) var original: ngtcp2_cid?

  init(_ head: ngtcp2_pkt_hd) { self.head = head }

  var destination: ConnectionName { ConnectionName(head.dcid) }
  private var token: ngtcp2_vec { quic_token(head) }

  /// False also for a token from a NEW_TOKEN frame, which another server at this address may have issued.
  var hasRetryToken: Bool {
    token.len > 0 && token.base[0] == UInt8(NGTCP2_CRYPTO_TOKEN_MAGIC_RETRY)
  }

  /// An Initial packet that closes the connection with a transport error.
  func refusal(_ code: UInt64) -> [UInt8] {
    var head = head
    var packet = [UInt8](repeating: 0, count: 1_200)
    let count = ngtcp2_crypto_write_connection_close(
      &packet, packet.count, head.version, &head.scid, &head.dcid, code, nil, 0)
    return Array(packet.prefix(max(0, count)))
  }

  /// True when the packet's token is one that was given to this address less than 10 s ago.
  mutating func checkToken(_ secret: [UInt8], _ from: DatagramAddress, _ time: UInt64) -> Bool {
    var first = ngtcp2_cid()
    let code = from.withSocketAddress { address, count in
      ngtcp2_crypto_verify_retry_token(
        &first, token.base, token.len, secret, secret.count, head.version,
        address.assumingMemoryBound(to: sockaddr.self), ngtcp2_socklen(count), &head.dcid,
        10_000_000_000, time)
    }
    if code == 0 { original = first }
    return code == 0
  }

  /// A Retry packet (RFC 9000 section 17.2.5).
  func retry(_ secret: [UInt8], _ lane: Lane, _ to: DatagramAddress, _ time: UInt64) -> [UInt8] {
    var name = ConnectionName.random(lane)
    var head = head
    var token = [UInt8](repeating: 0, count: 256)
    let tokenCount = to.withSocketAddress { address, count in
      ngtcp2_crypto_generate_retry_token(
        &token, secret, secret.count, head.version,
        address.assumingMemoryBound(to: sockaddr.self), ngtcp2_socklen(count), &name, &head.dcid,
        time)
    }
    var packet = [UInt8](repeating: 0, count: 1_200)
    guard tokenCount > 0 else { return [] }
    let count = ngtcp2_crypto_write_retry(
      &packet, packet.count, head.version, &head.scid, &name, &head.dcid, token, tokenCount)
    return Array(packet.prefix(max(0, count)))
  }
}
