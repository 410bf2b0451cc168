internal import AgentKit
internal import Json
internal import PortWire

internal import class Report.Lock

// The methods for members, roles and verified invitations.
extension AgentChannel {
  /// nil: the method is not about members.
  nonisolated func runOnMembers(
    _ method: String, _ fields: CallFields, _ data: [UInt8]
  ) async throws(AgentError) -> Answer? {
    switch method {
    case "add":
      let welcome = try await add(
        data, tenant: try fields.optional("tenant"), role: try fields.role(),
        fingerprint: try fields.optional("fingerprint"))
      return Answer(data: welcome)
    case "add_agent":
      try await add(
        agent: try fields.required("name"), tenant: try fields.optional("tenant"),
        role: try fields.role(), fingerprint: try fields.optional("fingerprint"))
    case "invite_verified":
      let invitation = try await inviteVerified(
        tenant: try fields.optional("tenant"), role: try fields.role(),
        uses: fields.integer("max_uses") ?? 1, seconds: fields.integer("ttl") ?? 3_600)
      return Answer(["token": .string(invitation.token), "secret": .string(invitation.secret)])
    case "members": return Answer(["members": .array(await members.map { .string($0) })])
    case "roster": return Answer(["members": .array(await roster.map { JsonValue($0) })])
    case "protection":
      let protection = await protection
      return Answer([
        "enforces_roles": .bool(protection.enforcesRoles),
        "requires_verified": .bool(protection.requiresVerified),
        "older_members": .array(protection.olderMembers.map { .string($0) }),
      ])
    case "require_verified": try await requireVerified()
    case "set_role":
      guard let role = try fields.role() else { throw AgentError.lacks("role") }
      try await setRole(role, of: try fields.required("member"))
    case "verify":
      try await verify(
        try fields.required("member"), fingerprint: try fields.required("fingerprint"))
    case "remove": try await remove(try fields.required("member"))
    case "member_events":
      let events = try await memberEvents(
        after: UInt64(max(0, fields.integer("after") ?? 0)), timeout: fields.timeout(else: 0))
      return Answer(["events": .array(events.map { JsonValue($0) })])
    default: return nil
    }
    return Answer()
  }
}

extension CallFields {
  fileprivate func role() throws(AgentError) -> Role? {
    guard let text = try optional("role") else { return nil }
    guard let role = Role(rawValue: text) else {
      throw AgentError(
        .runtime, "bad_request", "a role is 'admin' or 'member', not \(text.debugDescription)")
    }
    return role
  }
}

extension JsonValue {
  init(_ member: Member?) {
    guard let member else {
      self = .null
      return
    }
    let key = member.key.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    self = .fields([
      "tenant": member.tenant.map { .string($0) } ?? .null, "name": .string(member.name),
      "label": .string(member.label), "key": .string(key),
      "fingerprint": .string(member.fingerprint), "role": .string(member.role.rawValue),
      "is_verified": .bool(member.isVerified), "enforces_roles": .bool(member.enforcesRoles),
    ])
  }

  fileprivate init(_ event: MemberEvent) {
    self = .fields([
      "number": .count(event.number), "kind": .string(event.kind.rawValue),
      "member": JsonValue(event.member), "detail": .string(event.detail),
    ])
  }
}

/// The origins of a channel's messages as JSON. Encoding one costs more than decrypting a message, so each sender's is kept.
final class Origins: Sendable {
  private static let most = 4_096
  private let known = Lock<[String: (member: Member?, json: [UInt8])]>([:])

  func json(of message: AgentMessage) -> [UInt8] {
    if let found = known.withLock({ $0[message.sender] }), found.member == message.member {
      return found.json
    }
    let json = Answer(["sender": .string(message.sender), "member": JsonValue(message.member)]).json
    known.withLock { known in
      if known.count >= Origins.most { known.removeAll() }
      known[message.sender] = (message.member, json)
    }
    return json
  }
}
