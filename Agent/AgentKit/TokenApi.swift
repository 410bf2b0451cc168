internal import Base
internal import FoundationEssentials

/// The token API, as agents use it: channels, invites, joins, and JWTs for streams. `TokenCalls` carries and repeats the calls.
final class TokenApi: Sendable {
  private let calls: TokenCalls

  init(loop: AgentLoop, places: [ServicePlace], _ signIn: SignIn) {
    calls = TokenCalls(loop: loop, places: places, signIn)
  }

  /// On the loop.
  func close() { calls.close() }

  /// Prefers the token API of the agent's present node.
  func follow(_ place: ServicePlace) { calls.follow(place) }

  /// Whether the agent has any credential.
  var hasKey: Bool { if case .anonymous = calls.signIn { false } else { true } }
  var site: PeerSite? { calls.site }

  /// The cause of the latest failed attempt, with the address; nil after an answer. An attempt fails when no token API answers
  /// it, or the answer is "not now" (`rate_limited`, 502, 503, 504). Any other refusal is an answer.
  var lastFailure: AgentError? { calls.lastFailure }

  /// Called with each failure as in `lastFailure`, and with nil at the first answer after one; on the calling task.
  var observer: (@Sendable (AgentError?) -> Void)? {
    get { calls.observer }
    set { calls.observer = newValue }
  }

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
  func token() async throws(AgentError) -> String { try await calls.keeper.token(calls) }
  func dropToken(_ refused: String? = nil) async { await calls.keeper.drop(refused) }
  func doubtToken() async { await calls.keeper.doubt() }
  func relays() async throws(AgentError) -> RelayList {
    try await ask("GET", "/v1/relays", String?.none)
  }
  /// The ports that belong to each of these addresses of the token API. Waits a moment for nodes that are listed without any.
  func ports(of urls: [String]) async throws(AgentError) -> [(relay: String?, registry: String)] {
    let end = ContinuousClock.now + TokenApiLimits.addressWait
    while true {
      let list = try await relays()
      let found = try urls.map { url throws(AgentError) in
        AgentSettings.ports(of: try ServiceAddress(url), in: list)
      }
      if list.isComplete || found.allSatisfy({ $0.relay != nil }) || .now >= end { return found }
      try await TokenCalls.sleep(until: .now + TokenApiLimits.addressWait / 20)
    }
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

  struct Assertion: Decodable {
    var token: String
    var tenant: String
    var urls: [String]
    var authority: String
  }
  private struct MaybePeers: Decodable {
    var list: PeerList?
    init(from decoder: any Decoder) { list = try? PeerList(from: decoder) }
  }

  func assertion(for agent: String, to peer: String) async throws(AgentError) -> Assertion {
    try await ask("POST", "/v1/assertions", ["peer": peer, "agent": agent])
  }

  /// The list is empty without a credential, and at an older relay.
  func peers(withSkill skill: String = "") async throws(AgentError) -> PeerList {
    if !hasKey { return PeerList() }
    var call = TokenCall("GET", "/v1/peers?skill=\(Text.urlComponent(skill))")
    call.answerStatus = 404
    do throws(AgentError) {
      return try await (calls.ask(call) as MaybePeers).list ?? PeerList()
    } catch {
      guard error.code == "unimplemented" else { throw error }
      return PeerList()
    }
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
      let found: Registration = try await calls.ask(call)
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
    let _: JSONValue = try await calls.ask(call)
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
    return try await calls.ask(call)
  }
  private static let invitationRemedy = "ask a member of the channel for a new invitation"

  func joinState(_ request: String) async throws(AgentError) -> JoinState {
    try await calls.ask(welcomeCall(request))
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
  /// `TokenApiLimits.waitSeconds`, and never before `TokenApiLimits.requestsPause`: a plain loop is right with any relay.
  /// `mayLease` is asked once requests wait.
  func awaitJoinRequests(
    _ channel: String, mayLease: @Sendable () async -> Bool = { true }
  ) async throws(AgentError) -> [JoinRequest] {
    let began = ContinuousClock.now
    // The parked call leases nothing: it outlives this agent at the relay, and must not hide a request from the next run.
    var watch = pendingCall(channel, limit: 0)
    watch.waits = true
    var answer: JoinRequests = try await calls.ask(watch)
    var found = answer.requests
    if let available = answer.available, available > 0, await mayLease() {
      answer = try await calls.ask(pendingCall(channel, limit: TokenApiLimits.joinBatch))
      found = answer.requests
    }
    // An older relay gives one request per call.
    while answer.available == nil, !found.isEmpty, found.count < TokenApiLimits.joinBatch {
      answer = try await calls.ask(pendingCall(channel, limit: 1))
      guard let next = answer.requests.first, !found.contains(where: { $0.id == next.id }) else {
        break
      }
      found.append(next)
    }
    if found.isEmpty { try await TokenCalls.sleep(until: began + TokenApiLimits.requestsPause) }
    return found
  }

  /// Waits for the Welcome of a join request. Any other state comes as the empty list of `awaitJoinRequests` does, never before
  /// `TokenApiLimits.welcomePause`.
  func awaitWelcome(_ request: String) async throws(AgentError) -> JoinState {
    let began = ContinuousClock.now
    var call = welcomeCall(request)
    call.waits = true
    let state: JoinState = try await calls.ask(call)
    if state.status != "completed" {
      try await TokenCalls.sleep(until: began + TokenApiLimits.welcomePause)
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
    let _: JSONValue = try await calls.ask(call)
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
    let _: JSONValue = try await calls.ask(call)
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
    let _: JSONValue = try await calls.ask(TokenCall("DELETE", place(name)))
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

  private func ask<Answer: Decodable>(
    _ method: String, _ path: String, _ body: (some Encodable)?
  ) async throws(AgentError) -> Answer {
    try await calls.ask(TokenCall(method, path, body))
  }
}

extension AgentError {
  /// Whether this may be an older relay's refusal of members that it does not know.
  fileprivate var isUnsupported: Bool { kind == .runtime && code == "bad_request" }
}
