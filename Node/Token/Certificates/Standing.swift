public import Base
internal import Json
public import Rights

/// The identity and the rights that a node has established for an agent. Tokens and assertions carry them.
public struct Standing: Equatable, Sendable {
  public internal(set) var party: Party
  /// The fingerprint of the certificate that the agent has proved; empty: it has proved none.
  public internal(set) var fingerprint: String = ""
  /// The party of a proved certificate whose root is not registered. A later policy decides on that root.
  var unverified: Party?
  /// nil: no list limits the skills that the agent serves.
  public internal(set) var skills: ServedSkills?
  /// The skills come from verified certificates, and so limit inspection too.
  var isCertified: Bool = false

  public init(_ party: Party) { self.party = party }

  /// Returns the standing under the tenant's present policy.
  public func resolved(by rights: RightsTable) -> Standing {
    guard let unverified, rights.policies[party.tenant] != nil else { return self }
    var next: Standing = self
    next.party = unverified
    next.unverified = nil
    next.isCertified = true
    return next
  }

  /// Returns `resolved(by:)`, or throws the error for an agent that is revoked, has expired, or has a foreign root.
  public func admitted(by rights: RightsTable, at wall: Instant) throws(Fault) -> Standing {
    let next: Standing = resolved(by: rights)
    // A token has expired in the second that it names, while the table still allows that second.
    if let ruling = rights.dismissal(of: next.party, .live(atUnix: wall.unixSeconds + 1)) {
      throw ruling.fault(for: next.party, skill: "")
    }
    return next
  }

  /// Returns an expiry that is no later than the certificate's. Seconds since 1970.
  func capping(_ expiry: Int64) -> Int64 {
    party.expiresUnix == 0 ? expiry : min(expiry, party.expiresUnix)
  }

  /// Throws `forbidden` unless the holder of an unbound key may act under this name.
  func require(agent name: String) throws(Fault) {
    if party.name.isEmpty || isSameText(party.name, name) { return }
    guard (try? NamePattern(party.name))?.matches(name) == true else {
      throw Fault(.forbidden, "the key belongs to the credential of \(party.text)")
    }
  }
}

// The claims of a JWT or an assertion. A node of 0.3.0 ignores them.
extension Standing {
  /// The skills have a claim of their own. A name that equals `agent`, the token's bound name, is left out.
  func claims(agent: String) -> [JsonMember] {
    func members(_ one: Party, _ prefix: String) -> [JsonMember] {
      var list: [JsonMember] = [JsonMember(prefix + "since", .integer(one.issuedUnix))]
      if !isSameText(one.name, agent) {
        list.append(JsonMember(prefix + "name", .string(one.name)))
      }
      if !one.root.isEmpty { list.append(JsonMember(prefix + "root", .string(one.root))) }
      return list
    }
    var all: [JsonMember] = members(party, "")
    if let unverified { all += members(unverified, "shown_") }
    if party.expiresUnix != 0 { all.append(("until", .integer(party.expiresUnix))) }
    if !fingerprint.isEmpty { all.append(("cert", .string(fingerprint))) }
    if isCertified { all.append(("certified", .bool(true))) }
    return all
  }

  /// Returns nil for the claims of an older node. Throws `unauthorized`.
  static func read(_ claims: JsonValue, tenant: String, agent: String) throws(Fault) -> Standing? {
    func invalid(_ name: String) -> Fault {
      Fault(.unauthorized, "the token's claim \(name) is invalid")
    }
    func time(_ name: String) throws(Fault) -> Int64 {
      guard case .integer(let value) = claims[name] ?? .integer(0),
        CertificateLimits.times.contains(value)
      else { throw invalid(name) }
      return value
    }
    func fingerprint(_ name: String) throws(Fault) -> String {
      guard let value = claims[name] else { return "" }
      guard let text = value.text, let bytes = Text.hexDecode(text), bytes.count == 32 else {
        throw invalid(name)
      }
      return Text.hex(bytes)
    }
    func party(_ prefix: String) throws(Fault) -> Party? {
      guard claims[prefix + "since"] != nil else { return nil }
      return try Party(
        tenant: tenant, name: claims[prefix + "name"]?.text ?? agent,
        issuedUnix: time(prefix + "since"), root: fingerprint(prefix + "root"),
        expiresUnix: time("until"))
    }
    guard let own = try party("") else { return nil }
    var standing: Standing = Standing(own)
    standing.unverified = try party("shown_")
    standing.fingerprint = try fingerprint("cert")
    standing.isCertified = claims["certified"] == .bool(true)
    return standing
  }

  /// Returns the standing of a guest, which is known under its asserted name and serves nothing at a peer.
  func asGuest(named agent: String) -> Standing {
    var guest: Standing = self
    guest.party.name = agent
    guest.skills = nil
    if let unverified, !isSameText(unverified.name, agent) { guest.unverified = nil }
    return guest
  }
}

extension Standing: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(party.tenant, JsonValue.object(claims(agent: "")).bytes, skills?.claim)
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    let tenant: String = try r.get()
    let bytes: [UInt8] = try r.get()
    let served: String? = try r.get()
    guard let claims = FlatJSON.parse(bytes),
      var standing = try? read(claims, tenant: tenant, agent: "")
    else { throw .malformed }
    standing.skills = served.flatMap { ServedSkills(claim: $0) }
    guard (standing.skills == nil) == (served == nil) else { throw .malformed }
    return standing
  }
}

extension TokenClaims {
  /// An older node's token counts from its own issue, as its key was active then.
  public var standing: Standing {
    var known: Standing =
      statedStanding
      ?? Standing(Party(tenant: org, name: binding?.agent ?? "", issuedUnix: issuedAt))
    known.skills = skills
    return known
  }

  public var party: Party { standing.party }
}

extension ProvenCaller {
  /// An older node states no standing. Its caller counts from `wall`, as its key is active.
  public func standing(at wall: Instant) -> Standing {
    statedStanding
      ?? Standing(
        Party(tenant: principal.org, name: binding?.agent ?? "", issuedUnix: wall.unixSeconds))
  }
}
