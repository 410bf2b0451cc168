internal import Base
internal import BaseCrypto

/// What a direct connection runs over. The raw value is the label in metrics.
public enum PeerTransport: String, CaseIterable, Sendable {
  case tcp, quic
  case webTransport = "webtransport"
}

/// An address as libp2p writes it: protocols with their values, the outermost last, as `/ip4/127.0.0.1/tcp/4001/p2p/ID`.
public struct Multiaddr: Hashable, Sendable, CustomStringConvertible {
  /// One protocol and the bytes of its value.
  public struct Part: Hashable, Sendable {
    public let code: Code
    public let value: [UInt8]
  }

  /// The protocols that are known here, by their numbers in multiformats' table.
  public enum Code: UInt64, CaseIterable, Sendable {
    case ip4 = 4
    case tcp = 6
    case ip6 = 41
    case ip6zone = 42
    case dns = 53
    case dns4 = 54
    case dns6 = 55
    case dnsaddr = 56
    case udp = 273
    case webrtcDirect = 280
    case circuit = 290
    case unix = 400
    case p2p = 421
    case tls = 448
    case sni = 449
    case noise = 454
    case quic = 460
    case quicV1 = 461
    case webtransport = 465
    case certhash = 466
    case ws = 477
    case wss = 478

    public var name: String {
      switch self {
      case .webrtcDirect: "webrtc-direct"
      case .circuit: "p2p-circuit"
      case .quicV1: "quic-v1"
      default: "\(self)"
      }
    }

    /// Bytes of the value; nil: they stand behind their count.
    var valueBytes: Int? {
      switch self {
      case .ip4: 4
      case .tcp, .udp: 2
      case .ip6: 16
      case .ip6zone, .dns, .dns4, .dns6, .dnsaddr, .unix, .p2p, .sni, .certhash: nil
      default: 0
      }
    }

    private static let byName: [String: Code] = {
      var all = Dictionary(uniqueKeysWithValues: allCases.map { ($0.name, $0) })
      all["ipfs"] = .p2p
      return all
    }()
    init?(name: Substring) {
      guard let code = Self.byName[String(name)] else { return nil }
      self = code
    }
  }

  public let parts: [Part]

  public init(_ parts: [Part]) throws(PeerFault) {
    // As text, the path of a Unix socket goes to the end: parts behind it would read as more of the path.
    guard !parts.isEmpty, parts.count <= Limits.p2pAddressParts,
      parts.allSatisfy({ Self.isValid($0.value, $0.code) }),
      !parts.dropLast().contains(where: { $0.code == .unix })
    else { throw .badAddress }
    self.parts = parts
  }

  // MARK: bytes

  public init(bytes: [UInt8]) throws(PeerFault) {
    guard bytes.count <= Limits.p2pAddressBytes else { throw .badAddress }
    let parts: [Part]
    do throws(ReadError) {
      parts = try unsafe bytes.withUnsafeBufferPointer { part throws(ReadError) in
        var found: [Part] = []
        var reader = unsafe ByteReader(UnsafeRawBufferPointer(part))
        while !reader.atEnd {
          guard let code = Code(rawValue: try reader.varint()) else { throw .malformed }
          var count = code.valueBytes
          if count == nil { count = try reader.varint(atMost: Limits.p2pAddressBytes) }
          let value = try reader.array(count ?? 0)
          found.append(Part(code: code, value: value))
        }
        return found
      }
    } catch {
      throw .badAddress
    }
    try self.init(parts)
  }

  public var bytes: [UInt8] {
    var writer = ByteWriter()
    for part in parts {
      writer.append(varint: part.code.rawValue)
      if part.code.valueBytes == nil { writer.append(varint: UInt64(part.value.count)) }
      writer.append(part.value)
    }
    return writer.array
  }

  private static func isValid(_ value: [UInt8], _ code: Code) -> Bool {
    if let count = code.valueBytes { return value.count == count }
    switch code {
    case .p2p: return (try? PeerID(bytes: value)) != nil
    case .certhash: return value.count > 2
    case .unix:
      return value.count > 1 && value[0] == UInt8(ascii: "/") && isText(value, slashes: true)
    default: return isText(value, slashes: false)
    }
  }

  private static func isText(_ value: [UInt8], slashes: Bool) -> Bool {
    !value.isEmpty && value.allSatisfy { $0 > 0x20 && $0 != 0x7f && (slashes || $0 != 0x2f) }
      && String(validating: value, as: UTF8.self) != nil
  }

  // MARK: text

  public init(_ text: String) throws(PeerFault) {
    guard text.hasPrefix("/"), text.utf8.count <= 4 * Limits.p2pAddressBytes else {
      throw .badAddress
    }
    var words = text.dropFirst().split(separator: "/", omittingEmptySubsequences: false)[...]
    var parts: [Part] = []
    while let name = words.popFirst() {
      guard let code = Code(name: name), parts.count < Limits.p2pAddressParts else {
        throw .badAddress
      }
      if code.valueBytes == 0 {
        parts.append(Part(code: code, value: []))
        continue
      }
      // The path of a Unix socket goes to the end.
      let word = code == .unix ? words.joined(separator: "/") : words.popFirst().map(String.init)
      if code == .unix { words = [] }
      guard let word, let value = Self.value(word, code) else { throw .badAddress }
      parts.append(Part(code: code, value: value))
    }
    try self.init(parts)
    guard bytes.count <= Limits.p2pAddressBytes else { throw .badAddress }
  }

  private static func value(_ word: String, _ code: Code) -> [UInt8]? {
    switch code {
    case .ip4, .ip6: return HostAddress.bytes(word)
    case .tcp, .udp:
      guard word.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else { return nil }
      return UInt16(word).map { bigEndianBytes($0) }
    case .p2p: return (try? PeerID(word))?.bytes
    // Multibase: `u` is base64url, in which these hashes are written.
    case .certhash:
      return word.hasPrefix("u") ? Text.base64urlDecode(String(word.dropFirst())) : nil
    case .unix: return Array("/\(word)".utf8)
    default: return Array(word.utf8)
    }
  }

  public var description: String {
    parts.map { part in
      let name = "/" + part.code.name
      return switch part.code {
      case .ip4, .ip6: name + "/" + (HostAddress.text(part.value) ?? "")
      case .tcp, .udp: name + "/\(UInt16(bigEndianBytes: part.value))"
      case .p2p: name + "/" + ((try? PeerID(bytes: part.value))?.description ?? "")
      case .certhash: name + "/u" + Text.base64url(part.value)
      case .unix: name + String(decoding: part.value, as: UTF8.self)
      default:
        part.value.isEmpty ? name : name + "/" + String(decoding: part.value, as: UTF8.self)
      }
    }.joined()
  }

  // MARK: what it says

  /// The peer at the end of the address.
  public var peer: PeerID? {
    guard let last = parts.last, last.code == .p2p else { return nil }
    return try? PeerID(bytes: last.value)
  }

  /// True when a host name stands in the address, also in that of a relay: to dial it takes a look-up.
  public var hasName: Bool {
    parts.contains { [.dns, .dns4, .dns6, .dnsaddr].contains($0.code) }
  }

  /// Host and port, when the address is plain TCP, with or without a peer.
  public var tcp: (host: String, port: UInt16)? {
    let way = parts.last?.code == .p2p ? parts.dropLast() : parts[...]
    guard way.count == 2, way[1].code == .tcp else { return nil }
    return Self.host(way[0]).map { ($0, UInt16(bigEndianBytes: way[1].value)) }
  }

  /// Host and port, when the address is QUIC version 1, with or without a peer.
  public var quic: (host: String, port: UInt16)? {
    let way = parts.last?.code == .p2p ? parts.dropLast() : parts[...]
    guard way.count == 3, way[1].code == .udp, way[2].code == .quicV1 else { return nil }
    return Self.host(way[0]).map { ($0, UInt16(bigEndianBytes: way[1].value)) }
  }

  /// Host and port, when the address is WebTransport, with or without a server name, certificate hashes and a peer.
  public var webTransport: (host: String, port: UInt16)? {
    var codes = parts.dropFirst().map(\.code)
    if codes.last == .p2p { codes.removeLast() }
    while codes.last == .certhash { codes.removeLast() }
    guard codes == [.udp, .quicV1, .webtransport] || codes == [.udp, .quicV1, .sni, .webtransport]
    else { return nil }
    return Self.host(parts[0]).map { ($0, UInt16(bigEndianBytes: parts[1].value)) }
  }

  public var certificateHashes: [CertificateHash] {
    parts.filter { $0.code == .certhash }.map { CertificateHash(multihash: $0.value) }
  }

  /// nil for an address through a relay, and for transports that are not spoken here.
  public var transport: PeerTransport? {
    tcp != nil ? .tcp : quic != nil ? .quic : webTransport != nil ? .webTransport : nil
  }

  /// Host and port, when the address has a `transport`.
  public var place: (host: String, port: UInt16)? { tcp ?? quic ?? webTransport }

  /// The same address at another IP address; nil when `host` is none.
  public func at(host: String) -> Multiaddr? {
    guard let bytes = HostAddress.bytes(host) else { return nil }
    let first = Part(code: bytes.count == 4 ? .ip4 : .ip6, value: bytes)
    return try? Multiaddr([first] + parts.dropFirst())
  }

  private static func host(_ part: Part) -> String? {
    switch part.code {
    case .ip4, .ip6: HostAddress.text(part.value)
    case .dns, .dns4, .dns6: String(decoding: part.value, as: UTF8.self)
    default: nil
    }
  }

  /// The two halves of an address through a relay: where the relay is, and the peer behind it, if the address names one. nil for
  /// other addresses, and for a relay behind another.
  public var circuit: (relay: Multiaddr, peer: PeerID?)? {
    guard let at = parts.firstIndex(where: { $0.code == .circuit }),
      let relay = try? Multiaddr(Array(parts[..<at])), relay.peer != nil,
      parts.count == at + 1 || (parts.count == at + 2 && peer != nil)
    else { return nil }
    return (relay, peer)
  }

  /// The same address with the peer at its end; nil when it names another.
  public func naming(_ peer: PeerID) -> Multiaddr? {
    guard let there = self.peer else { return try? adding(.p2p, peer.bytes) }
    return there == peer ? self : nil
  }

  /// The same address with more behind it.
  public func adding(_ code: Code, _ value: [UInt8] = []) throws(PeerFault) -> Multiaddr {
    try Multiaddr(parts + [Part(code: code, value: value)])
  }
}
