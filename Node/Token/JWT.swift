public import Base
internal import Digest
internal import Json

/// The claims of a JWT of ours.
public struct TokenClaims: Equatable, Sendable {
  /// The account that has its key: for a guest, that of its cluster.
  public var tenant: TenantID
  public var org: String
  /// The API key it was issued for; `sub` is its address as text.
  public var key: RecordID
  public var scopes: Scopes
  /// Seconds since 1970.
  public var issuedAt: Int64
  public var expiresAt: Int64
  /// Its key's: a stream is held to it without asking the tenant's node.
  public var binding: KeyBinding?
  /// The skills of its key or certificate when the token was issued. A node of 0.3.0 ignores the claim.
  /// Such a node lets the key serve any skill that its patterns allow.
  public var skills: ServedSkills?
  /// The same for an exchanged token and its renewals; nil: the token is an API key's.
  public var session: UInt64?
  /// The standing without its skills; nil: an older node has issued the token.
  var statedStanding: Standing?

  public var principal: Principal { Principal(tenant: TenantID(org: org), org: org, key: key) }
  /// `issuedAt` on the wall clock.
  public var issued: Instant { .zero + .seconds(issuedAt) }

  public init(
    tenant: TenantID, org: String, key: RecordID, scopes: Scopes, issuedAt: Int64, expiresAt: Int64,
    binding: KeyBinding? = nil
  ) {
    self.binding = binding
    self.tenant = tenant
    self.org = org
    self.key = key
    self.scopes = scopes
    self.issuedAt = issuedAt
    self.expiresAt = expiresAt
  }
}

/// JSON Web Tokens (RFC 7519), HS256 only (RFC 7518 section 3.2). Pure arithmetic: about 2 us each way.
/// Whether the key behind a token still lives is asked of the engine, not of the token.
///
/// The header has `kid`, and no other algorithm is accepted, whatever the header says. The claims include `iss`, `sub`,
/// `org`, `scope`, `iat` and `exp`. The usual issuer is `skytale-api`, as the service of Skytale's SDK calls itself. A token
/// may last for days, because SLIM applications present a static one.
public enum JWT {
  package static let unknownKey: Fault = refusal("unknown signing key")

  static let issuer = "skytale-api"
  /// The issuer of a bound key's tokens, which a node that cannot enforce the binding therefore refuses.
  static let boundIssuer = "posthouse-bound"
  /// The same for tokens that were exchanged for an issuer's or a peer's, whose streams close at their expiry.
  static let exchangedIssuer = "posthouse-exchanged"

  public static func sign(_ claims: TokenClaims, with keys: SigningKeySet) -> String {
    let subject = RecordAddress(tenant: claims.tenant, record: claims.key)
    let issuer =
      claims.session != nil ? exchangedIssuer : claims.binding == nil ? issuer : boundIssuer
    var payload = Array(#"{"iss":"\#(issuer)","sub":"\#(subject)","org":"#.utf8)
    payload += JsonValue.string(claims.org).bytes
    if let session = claims.session { payload += Array(#","sid":"\#(session)""#.utf8) }
    if let skills = claims.skills {
      payload += Array(#","serve":"#.utf8) + JsonValue.string(skills.claim).bytes
    }
    for member in claims.statedStanding?.claims(agent: claims.binding?.agent ?? "") ?? [] {
      payload += Array(#","\#(member.name)":"#.utf8) + member.value.bytes
    }
    if let binding = claims.binding {
      let lists = [binding.publish, binding.read].map {
        $0.map(\.description).joined(separator: " ")
      }
      for (name, text) in zip(["agent", "publish", "read"], [binding.agent] + lists) {
        payload += Array(#","\#(name)":"#.utf8) + JsonValue.string(text).bytes
      }
    }
    payload += Array(
      #","scope":"\#(claims.scopes.claim)","iat":\#(claims.issuedAt),"exp":\#(claims.expiresAt)}"#
        .utf8)
    return sign(payload, keys)
  }

  /// A token of nobody, for clients that want one before they open a stream on a node that takes every stream
  /// (`--auth open`). No node counts it as a credential. Times in seconds since 1970.
  public static func signForAnyone(
    issuedAt: Int64, expiresAt: Int64, with keys: SigningKeySet
  ) -> String {
    let payload =
      #"{"iss":"\#(issuer)","sub":"\#(anyone)","scope":"\#(Scopes.channels.claim)","iat":\#(issuedAt),"#
      + #""exp":\#(expiresAt)}"#
    return sign(Array(payload.utf8), keys)
  }

  private static let anyone = "anyone"

  private static func sign(_ payload: [UInt8], _ keys: SigningKeySet) -> String {
    let header =
      Array(#"{"alg":"HS256","typ":"JWT","kid":"#.utf8) + JsonValue.string(keys.current).bytes
      + Array("}".utf8)
    let input = Text.base64url(header) + "." + Text.base64url(payload)
    return input + "." + Text.base64url(signature(of: input, secret: keys.currentSecret))
  }

  /// HMAC-SHA-256 over the signing input (RFC 7515 section 5.1).
  static func signature(of input: String, secret: [UInt8]) -> [UInt8] {
    hmacSHA256(key: secret, Array(input.utf8))
  }

  /// Checks form, algorithm, key, signature and times. `allowance`: seconds the clocks of two nodes may
  /// differ. Throws `unauthorized`, never saying more than which check failed.
  public static func verify(
    _ token: String, keys: SigningKeySet, wall: Instant, allowance: Int64 = Limits.clockSeconds
  ) throws(Fault) -> TokenClaims {
    guard token.utf8.count <= Limits.jwtBytes else { throw refusal("the token is too long") }
    let parts = token.fields(separatedBy: ".", maxSplits: 3)
    guard parts.count == 3, let header = Text.base64urlDecode(parts[0]),
      let payload = Text.base64urlDecode(parts[1]),
      let given = Text.base64urlDecode(parts[2])
    else { throw refusal(mistaken(token) ?? "not a token") }
    guard let fields = FlatJSON.parse(header), fields["alg"] == .string("HS256"),
      fields["typ"] == nil || fields["typ"] == .string("JWT"), fields["crit"] == nil,
      case .string(let kid)? = fields["kid"]
    else {
      throw refusal(
        "the token's header is not ours; POST /v1/tokens exchanges an issuer's token, given its `tenant`"
      )
    }
    guard let secret = keys.secret(kid) else { throw unknownKey }
    let wanted = signature(of: "\(parts[0]).\(parts[1])", secret: secret)
    guard constantTimeEqual(wanted, given) else { throw refusal("the signature does not match") }
    let claims = try read(payload)
    let seconds = wall.nanoseconds / 1_000_000_000
    if claims.expiresAt <= seconds - (claims.session == nil ? allowance : 0) {
      throw refusal(
        "the token has expired, \(span(seconds - claims.expiresAt)) ago by this node's clock; if it was made just now, "
          + "the clock of the node that made it is behind, or this one's ahead")
    }
    if claims.issuedAt > seconds + allowance {
      throw refusal(
        "the token is not valid yet: it was made \(span(claims.issuedAt - seconds)) from now by this node's clock, so "
          + "the clock of the node that made it is ahead, or this one's behind")
    }
    return claims
  }

  /// A length of time for people.
  private static func span(_ seconds: Int64) -> String {
    switch seconds {
    case ..<120: "\(seconds) s"
    case ..<7_200: "\(seconds / 60) min"
    case ..<172_800: "\(seconds / 3_600) h"
    default: "\(seconds / 86_400) days"
    }
  }

  /// The tenant a token says it is of; nil when it says none in our way. Nothing is checked: it only tells
  /// who can.
  static func tenantClaimed(by token: String) -> TenantID? {
    uncheckedClaim("sub", of: token).flatMap { RecordAddress($0)?.tenant }
  }

  public static func uncheckedClaim(_ name: String, of token: String) -> String? {
    guard token.utf8.count <= Limits.jwtBytes else { return nil }
    let parts = token.fields(separatedBy: ".", maxSplits: 3)
    guard parts.count == 3, let payload = Text.base64urlDecode(parts[1]) else { return nil }
    return FlatJSON.parse(payload)?[name]?.text
  }

  private static func read(_ payload: [UInt8]) throws(Fault) -> TokenClaims {
    let parsed = FlatJSON.parse(payload)
    if parsed?["iss"] == .string(issuer), parsed?["sub"] == .string(anyone) {
      throw refusal(
        "the token is nobody's: a node with --auth open made it, this one requires a tenant's")
    }
    guard let members = parsed,
      [issuer, boundIssuer, exchangedIssuer].contains(members["iss"]?.text),
      case let session = members["sid"]?.text.flatMap({ UInt64($0) }),
      (session != nil) == (members["iss"] == .string(exchangedIssuer)),
      case .string(let subject)? = members["sub"], case .string(let org)? = members["org"],
      case .string(let scope)? = members["scope"], case .integer(let issued)? = members["iat"],
      case .integer(let expires)? = members["exp"],
      let address = RecordAddress(subject), let scopes = Scopes(claim: scope), !scope.isEmpty,
      session == nil ? isOrgName(org) : isTenantName(org),
      TenantID(org: accountName(of: org)) == address.tenant,
      issued >= 0, issued < expires, expires <= issued + Int64(Limits.jwtMaxSeconds)
    else { throw refusal("the token's claims are not ours") }
    if members["nbf"] != nil { throw refusal("the token's claims are not ours") }
    var claims = TokenClaims(
      tenant: address.tenant, org: org, key: address.record, scopes: scopes, issuedAt: issued,
      expiresAt: expires, binding: members["iss"] == .string(issuer) ? nil : try binding(members))
    claims.session = session
    claims.statedStanding = try Standing.read(
      members, tenant: org, agent: claims.binding?.agent ?? "")
    if let serve = members["serve"] {
      guard let text = serve.text, let skills = ServedSkills(claim: text) else {
        throw refusal("the token's claims are not ours")
      }
      claims.skills = skills
    }
    return claims
  }

  private static func binding(_ members: JsonValue) throws(Fault) -> KeyBinding {
    func patterns(_ text: String) -> [String] {
      text.utf8.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
    }
    guard case .string(let agent)? = members["agent"],
      case .string(let publish)? = members["publish"],
      case .string(let read)? = members["read"],
      let binding = try? KeyBinding(agent: agent, publish: patterns(publish), read: patterns(read))
    else { throw refusal("the token's claims are not ours") }
    return binding
  }

  /// The text that `skytale-sdk` 0.3.2 to 0.5.2 send in place of their API key: they write the key in the form
  /// that is meant for logs.
  public static let hiddenKey = "***REDACTED***"

  /// Why a text that is no token was sent as one, where that can be told.
  private static func mistaken(_ text: String) -> String? {
    if text.contains(hiddenKey) {
      return
        "the client sent \(hiddenKey) in place of its API key, as skytale-sdk 0.3.2 to 0.5.2 do: "
        + "install skytale-sdk==0.3.0, or for development set allow_redacted = true on the node"
    }
    if Credential(.apiKey, text) != nil {
      return "this is an API key: a stream requires the token that POST /v1/tokens makes of it"
    }
    if Credential(.invite, text) != nil {
      return "this is an invite: it goes into the body of POST /v1/channels/join"
    }
    return nil
  }

  private static func refusal(_ why: String) -> Fault { Fault(.unauthorized, why) }
}
