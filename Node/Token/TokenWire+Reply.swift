public import Base
internal import TrustMessages

/// The answer of the asked node. Its own refusals are answers too, and reach the caller unchanged.
public enum TokenAnswer: Sendable {
  case done(Result<TokenReply, Fault>)
  /// By its map the tenant is another node's; that map's revision.
  case notOwner(revision: UInt64)

  public var encoded: [UInt8] { encoded(withDetails: true) }

  /// `withDetails`: as `TokenForward.readsDetails` says.
  public func encoded(withDetails: Bool) -> [UInt8] {
    var w = ByteWriter()
    w.append(TokenForward.version)
    switch self {
    case .done(.success(let reply)) where withDetails && reply.hasDetails:
      w.put(kind: 4, reply)
      reply.writeDetails(&w)
    case .done(.success(let reply)): w.put(kind: 1, reply)
    case .done(.failure(let fault)): w.put(kind: 2, fault)
    case .notOwner(let revision): w.put(kind: 3, revision)
    }
    return w.array
  }

  public init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(TokenForward.version)
      switch try r.byte() {
      case 1: return .done(.success(try r.get()))
      case 2: return .done(.failure(try r.get()))
      case 3: return .notOwner(revision: try r.get())
      case 4: return .done(.success(try r.get(TokenReply.self).withDetails(&r)))
      default: throw .malformed
      }
    }
  }
}

extension TokenReply: WireValue {
  public func put(into w: inout ByteWriter) {
    switch self {
    case .tenant(let tenant): w.put(kind: 1, tenant)
    case .tenantCreated(let tenant, let key, let apiKey): w.put(kind: 2, tenant, key, apiKey)
    case .tenants(let tenants, let next): w.put(kind: 3, tenants, next)
    case .account(let tenant, let key): w.put(kind: 4, tenant, key)
    case .keyCreated(let key, let apiKey): w.put(kind: 5, key, apiKey)
    case .keys(let keys): w.put(kind: 6, keys)
    case .key(let key): w.put(kind: 7, key)
    case .principal(let principal, let scopes): w.put(kind: 8, principal, scopes)
    case .token(let text, let expiry, let scopes): w.put(kind: 9, text, expiry, scopes)
    case .channel(let channel, let created): w.put(kind: 10, channel, created)
    case .channels(let channels, let next): w.put(kind: 11, channels, next)
    case .grants(let grants): w.put(kind: 12, grants)
    case .grant(let grant): w.put(kind: 13, grant)
    case .joinRequested(let id): w.put(kind: 17, id)
    case .pending(let list): w.put(kind: 18, list)
    case .welcomeStored(let id): w.put(kind: 19, id)
    case .proven(let proven): w.put(kind: 20, proven)
    case .grantsDropped(let count): w.put(kind: 21, count)
    case .welcome(let id, let status, let welcome): w.put(kind: 22, id, status, welcome)
    case .usage(let org, let days): w.put(kind: 23, org, days)
    case .liveTokens(let count, let until): w.put(kind: 24, count, until)
    case .agent(let agent, let created): w.put(kind: 28, agent, created)
    case .agents(let agents, let total): w.put(kind: 29, agents, total)
    case .keyPackagesAdded(let stored, let refused, let stock):
      w.put(kind: 30, stored, refused, stock)
    case .keyPackage(let package): w.put(kind: 31, package)
    case .keyPackages(let stock): w.put(kind: 32, stock)
    case .claim(let channel, let created, let claim): w.put(kind: 33, channel, created, claim)
    case .pendingBatch(let list, let available): w.put(kind: 34, list, available)
    case .welcomesStored(let ids): w.put(kind: 35, ids)
    case .limits(let limits): w.put(kind: 60, limits)
    case .skillLimit(let most): w.put(kind: 61, most)
    case .joinRefused(let id): w.put(kind: 70, id)
    case .guests(let agents): w.put(kind: 71, agents)
    case .keySkills(let skills): w.put(kind: 72, skills)
    case .trust(let answer): w.put(kind: 80, answer)
    // Nodes that know no federation invites read only the first form of each.
    case .inviteCreated(let invite, let token) where invite.federation == nil:
      w.put(kind: 14, invite, token)
    case .inviteCreated(let invite, let token): w.put(kind: 25, Federated(invite: invite), token)
    case .invites(let all) where all.allSatisfy({ $0.federation == nil }): w.put(kind: 15, all)
    case .invites(let all): w.put(kind: 26, all.map(Federated.init))
    case .invite(let invite) where invite.federation == nil: w.put(kind: 16, invite)
    case .invite(let invite): w.put(kind: 27, Federated(invite: invite))
    }
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    switch try r.byte() {
    case 1: try r.make(Self.tenant)
    case 2: try r.make(Self.tenantCreated)
    case 3: try r.make(Self.tenants)
    case 4: try r.make(Self.account)
    case 5: try r.make(Self.keyCreated)
    case 6: try r.make(Self.keys)
    case 7: try r.make(Self.key)
    case 8: try r.make(Self.principal)
    case 9: try r.make(Self.token)
    case 10: try r.make(Self.channel)
    case 11: try r.make(Self.channels)
    case 12: try r.make(Self.grants)
    case 13: try r.make(Self.grant)
    case 17: try r.make(Self.joinRequested)
    case 18: try r.make(Self.pending)
    case 19: try r.make(Self.welcomeStored)
    case 20: try r.make(Self.proven)
    case 21: try r.make(Self.grantsDropped)
    case 22: try r.make(Self.welcome)
    case 23: try r.make(Self.usage)
    case 24: try r.make(Self.liveTokens)
    case 28: try r.make(Self.agent)
    case 29: try r.make(Self.agents)
    case 30: try r.make(Self.keyPackagesAdded)
    case 31: try r.make(Self.keyPackage)
    case 32: try r.make(Self.keyPackages)
    case 33: try r.make(Self.claim)
    case 34: try r.make(Self.pendingBatch)
    case 35: try r.make(Self.welcomesStored)
    case 60: try r.make(Self.limits)
    case 61: try r.make(Self.skillLimit)
    case 70: try r.make(Self.joinRefused)
    case 71: try r.make(Self.guests)
    case 72: try r.make(Self.keySkills)
    case 80: try r.make(Self.trust)
    case 14: try r.make(Self.inviteCreated)
    case 15: try r.make(Self.invites)
    case 16: try r.make(Self.invite)
    case 25: try .inviteCreated(r.get(Federated.self).invite, token: r.get())
    case 26: try .invites(r.get([Federated].self).map(\.invite))
    case 27: try .invite(r.get(Federated.self).invite)
    default: throw .malformed
    }
  }
}

/// An invite with the tenant that it is for.
private struct Federated: WireValue {
  var invite: InviteView

  func put(into w: inout ByteWriter) { w.put(invite, invite.federation) }
  static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    var invite: InviteView = try r.get()
    invite.federation = try r.get()
    return Self(invite: invite)
  }
}
