import AdminMessages
import BaseCrypto
import Digest
import HttpApi
package import NodeCore
package import Token

/// The credential that `posthouse admin token` prints: `pha_` + base32(body, HMAC-SHA256 of the body under a key derived from
/// the node's signing key). Opens metrics, reflection and the admin service to callers that are not local.
///
/// The short body, which older nodes know, is the expiry in seconds, u64. The long one goes on with flags u8, a nonce of
/// 8 bytes, the number of ancestors u8, their ids of 8 bytes each, and the name.
package struct AdminCredential: Sendable {
  static let prefix = "pha_"
  private static let tagBytes = 32

  /// Seconds since 1970.
  package var expires: Int64
  var name = ""
  package var isReadOnly = false
  /// The ids of the tokens that this one was made with, the direct one last. Revoking any of them revokes this one.
  var ancestors: [String] = []
  /// The key that signs it.
  var key: SigningKey
  /// Base32 of 8 bytes of the token's digest; empty until it is signed.
  private(set) var id = ""
  /// Without a nonce, whoever has the key can compute the token from its entry in the list.
  var requiresNonce = false

  /// The ids of its ancestors, and its own.
  package var lineage: [String] { ancestors + [id] }
  package var keyID: String { key.kid }

  /// Its name in the audit log.
  var actor: String { name.isEmpty ? "admin-token:\(id)" : "admin-token:\(id):\(name)" }

  /// Returns the token's text, and sets `id`. `nonce`: 8 random bytes.
  mutating func sign(nonce: [UInt8]) -> String {
    var body = bigEndianBytes(UInt64(clamping: expires))
    if !isShort {
      body += [isReadOnly ? 1 : 0] + nonce + [UInt8(ancestors.count)]
      body += ancestors.flatMap { Text.base32Decode($0) ?? [] } + Array(name.utf8)
    }
    let bytes = body + Self.tag(body, key)
    id = Self.id(of: bytes)
    return Self.prefix + Text.base32(bytes)
  }

  /// It has the short body: all such tokens with one expiry are the same.
  var isShort: Bool { !requiresNonce && name.isEmpty && !isReadOnly && ancestors.isEmpty }

  static func make(expires seconds: Int64, _ keys: SigningKeys) -> String {
    var credential = AdminCredential(expires: seconds, key: keys.current)
    return credential.sign(nonce: [])
  }

  /// nil: forged, malformed or expired. Revocations are `AdminTokens`' to know.
  /// `allowance`: seconds that the clock of the node that made it may be behind this one's.
  static func read(
    _ text: String, _ keys: SigningKeys, at wall: Instant, allowance: Int64 = 0
  ) -> AdminCredential? {
    guard text.hasPrefix(prefix), text.utf8.count < 400,
      let bytes = Text.base32Decode(String(text.dropFirst(prefix.count))),
      bytes.count >= 8 + tagBytes
    else { return nil }
    let body = Array(bytes.dropLast(tagBytes))
    let given = Array(bytes.suffix(tagBytes))
    let known = keys.ofAdminTokens
    guard let key = known.first(where: { constantTimeEqual(given, tag(body, $0)) }) else {
      return nil
    }
    var found = AdminCredential(
      expires: Int64(clamping: UInt64(bigEndianBytes: body[..<8])), key: key)
    guard found.expires > wall.nanoseconds / 1_000_000_000 - allowance else { return nil }
    found.id = id(of: bytes)
    if body.count == 8 { return found }
    guard body.count >= 18, body[8] <= 1, case let end = 18 + 8 * Int(body[17]), end <= body.count
    else { return nil }
    found.requiresNonce = true
    found.isReadOnly = body[8] == 1
    found.ancestors = stride(from: 18, to: end, by: 8).map { Text.base32(Array(body[$0..<$0 + 8])) }
    found.name = String(decoding: body[end...], as: UTF8.self)
    return found
  }

  static func verify(_ text: String, _ keys: SigningKeys, at wall: Instant) -> Bool {
    read(text, keys, at: wall) != nil
  }

  /// The unsigned token that a caller gets. With a token of its own (`maker`) it gets none that outlives that one: not by its
  /// expiry, nor by a revocation or a rotation of the signing key.
  static func grant(
    _ request: AdminCreateAdminTokenRequest, to maker: AdminCredential?, _ keys: SigningKeys,
    at wall: Instant
  ) throws(Fault) -> AdminCredential {
    guard request.ttlSeconds >= 0 else { throw Fault(.badRequest, "ttl_seconds") }
    let name = request.name
    guard name.utf8.count <= AdminTokenLimits.nameBytes, !name.hasPrefix(prefix),
      name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "._@-".contains($0)) })
    else {
      throw Fault(
        .badRequest,
        "a token's name is up to \(AdminTokenLimits.nameBytes) of A-Z, a-z, 0-9 and ._@-, and does not begin with \(prefix)"
      )
    }
    let most = request.readOnly ? AdminTokenLimits.readOnlySeconds : Int64(Limits.jwtMaxSeconds)
    let life = request.ttlSeconds == 0 ? 3600 : min(request.ttlSeconds, most)
    var made = AdminCredential(
      expires: wall.nanoseconds / 1_000_000_000 + life, name: name, isReadOnly: request.readOnly,
      key: maker?.key ?? keys.current)
    guard let maker else { return made }
    if maker.isReadOnly {
      throw Fault(.forbidden, "the admin token is read-only", reason: .adminAccess)
    }
    guard maker.ancestors.count < AdminTokenLimits.ancestors else {
      throw Fault(.forbidden, "the chain of admin tokens is too long: use the admin socket")
    }
    made.expires = min(made.expires, maker.expires)
    made.ancestors = maker.ancestors + [maker.id]
    return made
  }

  private static func id(of bytes: [UInt8]) -> String { Text.base32(Array(sha256(bytes)[..<8])) }

  private static func tag(_ body: [UInt8], _ key: SigningKey) -> [UInt8] {
    let label = Array("posthouse admin credential v\(body.count == 8 ? 1 : 2)".utf8)
    let derived = unsafe key.secret.withUnsafeBytes { unsafe hmacSHA256(key: [UInt8]($0), label) }
    return hmacSHA256(key: derived, body)
  }
}

extension SigningKeys {
  /// The keys that verify admin tokens. A node has retired keys only after an eviction, and then requires the token's entry too.
  var ofAdminTokens: [SigningKey] { verifying + retired.map(\.key) }
}

/// A caller that was found to be an operator.
package struct Operator: Sendable {
  /// nil: it came by the admin socket, or from trusted loopback.
  package var token: AdminCredential?

  /// The other end of its connection, and the node that it has asked.
  var origin: (peer: PeerAddress, node: String)?

  /// Its name in the audit log, with the details of `AuditActor`.
  package var actor: String {
    let name: String = token?.actor ?? "operator"
    guard let (peer, node) = origin else { return name }
    let placed: String =
      peer.user.map { AuditActor.adding(user: $0, to: name) }
      ?? AuditActor.adding("address", peer.text, to: name)
    return AuditActor.adding("node", node, to: placed)
  }

  package init(token: AdminCredential? = nil) { self.token = token }
}

extension AdminTokens {
  func makeOperator(_ token: AdminCredential? = nil, from peer: PeerAddress) -> Operator {
    var found: Operator = Operator(token: token)
    found.origin = (peer, node.settings.nodeName)
    return found
  }

  /// The operator behind a call over TCP: with an admin credential; without any, from loopback, if the settings trust it
  /// (`admin_loopback`). A wrong credential is refused wherever it comes from: whoever sends one means to be known by it, and a
  /// proxy on this machine that adds one must not be taken for the operator.
  /// `needsCredential` withdraws the trust in loopback.
  func identifyOperator(
    _ authorization: String?, _ peer: PeerAddress, needsCredential: Bool = false, at now: Now
  ) -> Operator? {
    if let authorization {
      if let token = bearer(authorization).flatMap({ accept($0, at: now.wall) }) {
        return makeOperator(token, from: peer)
      }
    } else if peer.isLocal, node.settings.trustsLoopback, !needsCredential {
      return makeOperator(from: peer)
    }
    node.refusals.note(
      "operator", from: peer.text,
      authorization == nil ? "no admin credential" : "a wrong or expired admin credential",
      at: now.monotonic)
    return nil
  }

  /// The same for what only reads: a read-only token is enough.
  package func isOperator(
    _ authorization: String?, _ peer: PeerAddress, needsCredential: Bool = false, at now: Now
  ) -> Bool {
    identifyOperator(authorization, peer, needsCredential: needsCredential, at: now) != nil
  }

  /// The rule of `isOperator`, in words for people.
  package var operatorRule: String {
    node.settings.trustsLoopback
      ? "operators' calls require the admin socket, an admin credential (posthouse admin token), or none from "
        + "loopback; a wrong one is refused"
      : "operators' calls require the admin socket or an admin credential (posthouse admin token)"
  }

  /// A caller of the token API was refused.
  package func noteRefusal(_ caller: TokenCaller, _ fault: Fault) {
    let noted: [FaultCode] = [.unauthorized, .forbidden, .keyRevoked, .tenantSuspended, .tooLarge]
    guard noted.contains(fault.code) else { return }
    if fault.code == .tooLarge { TransportCounts.shared.tooLarge.increment() }
    let peer: String
    switch caller {
    case .bearer(_, let from), .redacted(let from), .foreign(_, let from): peer = from
    default: return
    }
    node.refusals.note(
      "request", from: peer, "\(fault.code.rawValue): \(fault)", at: node.loops[0].now.monotonic)
  }
}
