internal import AgentHost
internal import AgentStore
internal import Base
internal import FoundationEssentials

/// The token API, as agents use it: channels, invites, joins, and JWTs for streams. `TokenCalls` carries and repeats the calls.
final class TokenApi: Sendable {
  private let calls: TokenCalls
  private let loop: AgentLoop

  init(_ calls: TokenCalls, on loop: AgentLoop) {
    self.calls = calls
    self.loop = loop
  }

  /// Whether the agent has any credential.
  var hasKey: Bool { calls.hasKey }

  // MARK: calls

  struct Invite: Decodable {
    var token: String
    var id: String?
  }
  struct JoinTicket: Decodable { var requestId: String }
  struct JoinState: Decodable {
    var status: String
    var welcome: String?
  }
  struct JoinRequest: Decodable {
    var id: String
    var keyPackage: String
    var identity: String?
    /// nil from an older relay.
    var tenant: String?
    var inviteId: String?
  }
  private struct JoinRequests: Decodable {
    var requests: [JoinRequest]
    /// Requests that a further call would get; nil from a relay that ignores `wait` and `limit`.
    var available: Int?
  }

  /// A JWT for streams.
  func token() async throws(AgentError) -> String {
    try await loop.ask { [calls] in calls.keeper.token($0) }
  }
  /// Notes the channel under the key's org. Without a key there is none, and a relay that takes such agents wants no note.
  func register(_ channel: String) async throws(AgentError) {
    if !hasKey { return }
    let _: JSONValue = try await ask("POST", "/v1/channels", ["name": channel])
  }
  func invite(_ channel: String, uses: Int, seconds: Int) async throws(AgentError) -> Invite {
    try await ask(
      "POST", "/v1/channels/invites",
      InviteBody(channel: channel, maxUses: uses, ttlSeconds: seconds))
  }

  // MARK: peer clusters

  /// The list is empty without a credential, and at an older relay.
  func peers(withSkill skill: String = "") async throws(AgentError) -> PeerList {
    try await loop.ask { [calls] in calls.peers(withSkill: skill, $0) }
  }

  // MARK: the creator of a channel

  /// Whether an agent may create a channel's group.
  enum Claim: Equatable {
    /// The relay has this name as the creator.
    case granted
    /// The relay has no record of a creator, and has made none: the channel may have a group.
    case unrecorded
    /// The creator's name; the owning tenant's, if a guest asks for a channel without one.
    case taken(by: String)
  }
  private struct ClaimBody: Encodable {
    var name: String
    var creator: String
    var replace: Bool
  }
  private struct Registration: Decodable {
    var tenant: String
    /// nil from a relay that keeps no creators.
    var claim: String?
    var creator: String?
  }

  /// Registers the channel and claims its creation for `creator`. `replacing` overwrites another creator or a missing record.
  func claim(
    _ channel: String, creator: String, replacing: Bool
  ) async throws(AgentError) -> Claim {
    if !hasKey { return .unrecorded }
    var call = TokenCall(
      "POST", "/v1/channels", ClaimBody(name: channel, creator: creator, replace: replacing))
    call.answerStatus = 409
    do throws(AgentError) {
      let found: Registration = try await ask(call)
      return switch found.claim {
      case "granted": .granted
      case "taken": .taken(by: found.creator ?? found.tenant)
      default: .unrecorded
      }
    } catch {
      guard error.isUnsupported else { throw error }
      try await register(channel)
      return .unrecorded
    }
  }

  /// Leaves the channel's name to the next creator. Does nothing without a key, for an unregistered channel, or at a relay that
  /// keeps no creators.
  /// - Throws: `forbidden` for a channel of another tenant.
  func release(_ channel: String) async throws(AgentError) {
    if !hasKey { return }
    var call = TokenCall("DELETE", "/v1/channels/\(Text.urlComponent(channel))/creator")
    call.answerStatus = 404
    let _: JSONValue = try await ask(call)
  }

  // MARK: joins

  func join(
    _ channel: String, _ token: String, package: [UInt8], identity: String
  ) async throws(AgentError) -> JoinTicket {
    var call = TokenCall(
      "POST", "/v1/channels/join",
      [
        "channel": channel, "token": token, "identity": identity,
        "key_package": StandardBase64.encode(package),
      ])
    // Each join spends a use of the invitation, also one whose answer is lost.
    call.isIdempotent = false
    call.notFoundRemedy = Self.invitationRemedy
    return try await ask(call)
  }
  private static let invitationRemedy = "ask a member of the channel for a new invitation"

  func joinState(_ request: String) async throws(AgentError) -> JoinState {
    try await ask(welcomeCall(request))
  }
  private func welcome(_ request: String, _ welcome: [UInt8]) async throws(AgentError) {
    let _: JSONValue = try await ask(
      "POST", "/v1/channels/welcome",
      ["request_id": request, "welcome": StandardBase64.encode(welcome)])
  }

  private func welcomeCall(_ request: String) -> TokenCall {
    var call = TokenCall("GET", "/v1/channels/welcome/\(Text.urlComponent(request))")
    call.notFoundRemedy = Self.invitationRemedy
    return call
  }
  private func pendingCall(_ channel: String, limit: Int) -> TokenCall {
    TokenCall("GET", "/v1/channels/pending?channel=\(Text.urlComponent(channel))&limit=\(limit)")
  }

  /// Waits for join requests and leases up to `TokenApiLimits.joinBatch` of them. An empty list comes after about
  /// `AccessLimits.waitSeconds`, and never before `TokenApiLimits.requestsPause`: a plain loop is right with any relay.
  /// `mayLease` is asked once requests wait.
  func awaitJoinRequests(
    _ channel: String, mayLease: @Sendable () async -> Bool = { true }
  ) async throws(AgentError) -> [JoinRequest] {
    let began = ContinuousClock.now
    // The parked call leases nothing: it outlives this agent at the relay, and must not hide a request from the next run.
    var watch = pendingCall(channel, limit: 0)
    watch.waits = true
    var answer: JoinRequests = try await ask(watch)
    var found = answer.requests
    if let available = answer.available, available > 0, await mayLease() {
      answer = try await ask(pendingCall(channel, limit: TokenApiLimits.joinBatch))
      found = answer.requests
    }
    // An older relay gives one request per call.
    while answer.available == nil, !found.isEmpty, found.count < TokenApiLimits.joinBatch {
      answer = try await ask(pendingCall(channel, limit: 1))
      guard let next = answer.requests.first, !found.contains(where: { $0.id == next.id }) else {
        break
      }
      found.append(next)
    }
    if found.isEmpty { try await sleep(until: began + TokenApiLimits.requestsPause) }
    return found
  }

  /// Waits for the Welcome of a join request. Any other state comes as the empty list of `awaitJoinRequests` does, never before
  /// `TokenApiLimits.welcomePause`.
  func awaitWelcome(_ request: String) async throws(AgentError) -> JoinState {
    let began = ContinuousClock.now
    var call = welcomeCall(request)
    call.waits = true
    let state: JoinState = try await ask(call)
    if state.status != "completed" {
      try await sleep(until: began + TokenApiLimits.welcomePause)
    }
    return state
  }

  private struct WelcomeBody: Encodable {
    var requestIds: [String]
    var welcome: String
  }

  /// Answers all of these requests with one Welcome. Those that are unknown or have a Welcome already are skipped.
  func welcome(_ requests: [String], _ welcome: [UInt8]) async throws(AgentError) {
    let text = StandardBase64.encode(welcome)
    let fitting = TokenApiLimits.welcomeBatchBytes / max(welcome.count, 1)
    let size = max(1, min(fitting, TokenApiLimits.joinBatch))
    for start in stride(from: 0, to: requests.count, by: size) {
      let batch = Array(requests[start...].prefix(size))
      do throws(AgentError) {
        let _: JSONValue = try await ask(
          "POST", "/v1/channels/welcome", WelcomeBody(requestIds: batch, welcome: text))
      } catch {
        guard error.isUnsupported else { throw error }
        for request in batch { try await welcomeIfOpen(request, welcome) }
      }
    }
  }

  private func welcomeIfOpen(_ request: String, _ bytes: [UInt8]) async throws(AgentError) {
    do throws(AgentError) {
      try await welcome(request, bytes)
    } catch {
      // The other `conflict` is a full store of Welcomes.
      if error.code != "not_found", error.reason != .otherWelcome { throw error }
    }
  }

  /// Ends a join request with this reason for its agent. An older relay lets the request expire instead.
  func refuse(_ request: String, _ reason: String) async throws(AgentError) {
    let _: JSONValue = try await ask(
      "POST", "/v1/channels/welcome", ["request_id": request, "refusal": reason])
  }

  // MARK: grants

  private func grantPath(_ channel: String, _ guest: MemberName) -> String {
    "/v1/channels/\(Text.urlComponent(channel))/grants/\(Text.urlComponent(guest.tenant))/agents/"
      + Text.urlComponent(guest.name)
  }

  /// Lets another tenant's agent use the channel; an admin may also answer join requests.
  func grant(_ channel: String, to guest: MemberName, isAdmin: Bool) async throws(AgentError) {
    if !hasKey { return }
    var call = TokenCall("PUT", grantPath(channel, guest), ["admin": isAdmin])
    call.notFoundRemedy = ""
    call.olderRelayError = AgentError(
      .runtime, "not_found", "the relay cannot grant \(channel) to one agent",
      remedy: "upgrade the relay, or give the guest an invitation")
    let _: JSONValue = try await ask(call)
  }

  /// The tenants that have a grant.
  func guestTenants(of channel: String) async throws(AgentError) -> [String] {
    struct Channel: Decodable { var grants: [String] }
    let found: Channel = try await ask(
      "GET", "/v1/channels/\(Text.urlComponent(channel))", String?.none)
    return found.grants
  }

  /// Does nothing where the agent has no grant, or the relay has none for single agents.
  func revokeGrant(_ channel: String, of guest: MemberName) async throws(AgentError) {
    if !hasKey { return }
    var call = TokenCall("DELETE", grantPath(channel, guest))
    call.answerStatus = 404
    let _: JSONValue = try await ask(call)
  }

  // MARK: the directory of agents

  struct Stock: Decodable {
    var available: Int
    var lowWater: Int
  }
  private struct KeyPackages: Encodable { var keyPackages: [String] }
  private struct TakenPackage: Decodable { var keyPackage: String }
  private struct Listing: Encodable {
    var did: String
    var `public`: Bool
  }

  /// The directory calls an agent's name its DID.
  private func place(_ name: String) -> String {
    "/v1/agents/\(Text.urlComponent(name))/key-packages"
  }

  func list(_ name: String, isPublic: Bool) async throws(AgentError) {
    let _: JSONValue = try await ask("POST", "/v1/agents", Listing(did: name, public: isPublic))
  }
  func stock(of name: String) async throws(AgentError) -> Stock {
    try await ask("GET", place(name), String?.none)
  }
  func offer(_ packages: [[UInt8]], of name: String) async throws(AgentError) {
    let _: JSONValue = try await ask(
      "POST", place(name), KeyPackages(keyPackages: packages.map { StandardBase64.encode($0) }))
  }
  func withdrawPackages(of name: String) async throws(AgentError) {
    let _: JSONValue = try await ask(TokenCall("DELETE", place(name)))
  }
  /// A key package that nobody else gets.
  func take(from name: String, tenant: String?) async throws(AgentError) -> [UInt8] {
    var fields: [String: JSONValue] = ["cipher_suite": .number(1)]
    if let tenant { fields["tenant"] = .string(tenant) }
    let taken: TakenPackage = try await ask("POST", place(name) + "/take", fields)
    guard let bytes = StandardBase64.decode(taken.keyPackage) else {
      throw AgentError(.transport, "internal", "a key package that cannot be read")
    }
    return bytes
  }

  private struct InviteBody: Encodable {
    var channel: String
    var maxUses: Int
    var ttlSeconds: Int
  }

  // MARK: JSON

  private func ask<Answer: Decodable & Sendable>(
    _ method: String, _ path: String, _ body: (some Encodable)?
  ) async throws(AgentError) -> Answer {
    try await ask(TokenCall(method, path, body))
  }

  private func ask<Answer: Decodable & Sendable>(_ call: TokenCall) async throws(AgentError)
    -> Answer
  {
    AgentStep.pass(.tell("\(call.method) \(call.path)"))
    return try await loop.ask { [calls] done in
      let decoder = JSONDecoder()
      decoder.keyDecodingStrategy = .convertFromSnakeCase
      return calls.ask(call, reading: { try? decoder.decode(Answer.self, from: Data($0)) }, done)
    }
  }

  /// - Throws: `cancelled`.
  private func sleep(until end: ContinuousClock.Instant) async throws(AgentError) {
    try? await Task.sleep(until: end)
    if Task.isCancelled { throw .cancelled }
  }
}

extension TokenCall {
  fileprivate init(_ method: String, _ path: String, _ body: (some Encodable)?) {
    let encoder = JSONEncoder()
    encoder.keyEncodingStrategy = .convertToSnakeCase
    self.init(method, path, body: body.flatMap { try? [UInt8](encoder.encode($0)) } ?? [])
  }
}

extension AgentError {
  /// Whether this may be an older relay's refusal of members that it does not know.
  fileprivate var isUnsupported: Bool { kind == .runtime && code == "bad_request" }
}
