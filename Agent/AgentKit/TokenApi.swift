internal import AgentStore
internal import Base
internal import FoundationEssentials
internal import Http
internal import Loop

internal import class Report.Lock

/// The token API, as agents use it: channels, invites, joins, and JWTs for streams.
final class TokenApi: Sendable {
  private let loop: AgentLoop
  private let named: [HttpClient]
  private let nodes: Lock<Nodes>
  private let key: String?

  /// The named addresses, then the spare if there is one.
  private struct Nodes {
    let clients: [HttpClient]
    var choice: AddressChoice

    init(_ clients: [HttpClient]) {
      self.clients = clients
      choice = AddressChoice(count: clients.count)
    }

    mutating func pick() -> HttpClient { clients[choice.pick(at: .now)] }

    mutating func note(_ client: HttpClient, isWell: Bool) {
      guard let index = clients.firstIndex(where: { $0 === client }) else { return }
      if isWell { choice.noteAnswer(of: index) } else { choice.noteFailure(of: index, at: .now) }
    }
  }

  /// - Precondition: there is a place.
  init(loop: AgentLoop, places: [ServicePlace], key: String?) {
    self.loop = loop
    self.key = key
    let settings = HttpSettings(addresses: places.count)
    named = places.map { HttpClient(loop: loop.events, place: $0, settings: settings) }
    nodes = Lock(Nodes(named))
  }

  /// On the loop.
  func close() { for client in nodes.withLock({ $0.clients }) { client.close() } }

  /// Sets the address that is tried when the named ones fail: the API of the listed node in use. On the loop.
  func setSpare(_ place: ServicePlace?) {
    let settings = HttpSettings(addresses: named.count + 1)
    let spare = place.map { [HttpClient(loop: loop.events, place: $0, settings: settings)] } ?? []
    let old = nodes.withLock { $0.clients }.dropFirst(named.count)
    if old.isEmpty, spare.isEmpty { return }
    nodes.withLock { $0 = Nodes(named + spare) }
    // Calls under way get their time: a join cannot be repeated.
    for client in old {
      loop.events.schedule(after: .seconds(AgentLimits.apiSeconds)) { client.close() }
    }
  }

  // MARK: calls

  struct Token: Decodable {
    var token: String
    var expiresAt: String?
  }
  struct Invite: Decodable { var token: String }
  struct JoinTicket: Decodable { var requestId: String }
  struct JoinState: Decodable {
    var status: String
    var welcome: String?
  }
  struct JoinRequest: Decodable {
    var id: String
    var keyPackage: String
    var identity: String?
  }
  private struct JoinRequests: Decodable { var requests: [JoinRequest] }

  func token(seconds: Int) async throws(AgentError) -> Token {
    try await ask("POST", "/v1/tokens", ["ttl_seconds": seconds])
  }
  func relays() async throws(AgentError) -> RelayList {
    try await ask("GET", "/v1/relays", String?.none)
  }
  /// Notes the channel under the key's org. Without a key there is none, and a relay that takes such agents wants no note.
  func register(_ channel: String) async throws(AgentError) {
    if key == nil { return }
    let _: JSONValue = try await ask("POST", "/v1/channels", ["name": channel])
  }
  func invite(_ channel: String, uses: Int, seconds: Int) async throws(AgentError) -> Invite {
    try await ask(
      "POST", "/v1/channels/invites",
      InviteBody(channel: channel, maxUses: uses, ttlSeconds: seconds))
  }
  func join(
    _ channel: String, _ token: String, package: [UInt8], identity: String
  ) async throws(AgentError) -> JoinTicket {
    try await ask(
      "POST", "/v1/channels/join",
      [
        "channel": channel, "token": token, "identity": identity,
        "key_package": StandardBase64.encode(package),
      ])
  }
  func joinState(_ request: String) async throws(AgentError) -> JoinState {
    try await ask("GET", "/v1/channels/welcome/\(request)", String?.none)
  }
  func pending(_ channel: String) async throws(AgentError) -> [JoinRequest] {
    let name = channel.replacing("/", with: "%2F")
    let list: JoinRequests = try await ask(
      "GET", "/v1/channels/pending?channel=\(name)", String?.none)
    return list.requests
  }
  func welcome(_ request: String, _ welcome: [UInt8]) async throws(AgentError) {
    let _: JSONValue = try await ask(
      "POST", "/v1/channels/welcome",
      ["request_id": request, "welcome": StandardBase64.encode(welcome)])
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
    let kept = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_".utf8)
    let digits = Array("0123456789ABCDEF")
    let escaped = name.utf8.map { byte in
      kept.contains(byte)
        ? String(UnicodeScalar(byte)) : "%\(digits[Int(byte >> 4)])\(digits[Int(byte & 15)])"
    }
    return "/v1/agents/\(escaped.joined())/key-packages"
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

  // MARK: the exchange

  private static var encoder: JSONEncoder {
    let encoder = JSONEncoder()
    encoder.keyEncodingStrategy = .convertToSnakeCase
    return encoder
  }
  private static var decoder: JSONDecoder {
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    return decoder
  }

  private struct Refusal: Decodable {
    var error: String
    var code: String
  }

  private func ask<Answer: Decodable>(
    _ method: String, _ path: String, _ body: (some Encodable)?
  ) async throws(AgentError) -> Answer {
    let bytes = body.flatMap { try? TokenApi.encoder.encode($0) }.map { [UInt8]($0) } ?? []
    let end = ContinuousClock.now + AgentLimits.apiPatience
    var tries = 0
    while true {
      tries += 1
      let client = nodes.withLock { $0.pick() }
      let answer: HttpAnswer
      switch await exchange(client, method, path, bytes) {
      case .success(let got): answer = got
      case .failure(let failure):
        nodes.withLock { $0.note(client, isWell: false) }
        // An invitation is used up by a join that was answered to nobody: that call is not repeated.
        let isOnce = failure.wasSent && path == "/v1/channels/join"
        if isOnce || ContinuousClock.now >= end || Task.isCancelled { throw failure.error }
        try? await Task.sleep(for: min(.milliseconds(200 * tries), AgentLimits.apiPause))
        continue
      }
      if (200..<300).contains(answer.status) {
        nodes.withLock { $0.note(client, isWell: true) }
        if let value = try? TokenApi.decoder.decode(Answer.self, from: Data(answer.body)) {
          return value
        }
        throw AgentError(.transport, "internal", "an answer to \(path) that cannot be read")
      }
      if answer.status == 429, tries < 4 {
        try? await Task.sleep(for: .seconds(min(answer.retryAfter ?? tries, 10)))
        if !Task.isCancelled { continue }
      }
      // The node that has the tenant starts again, or another one can help.
      if [502, 503, 504].contains(answer.status), ContinuousClock.now < end {
        nodes.withLock { $0.note(client, isWell: false) }
        try? await Task.sleep(for: min(.milliseconds(500 * tries), AgentLimits.apiPause))
        if !Task.isCancelled { continue }
      }
      throw refusal(answer)
    }
  }

  private func refusal(_ answer: HttpAnswer) -> AgentError {
    let told = try? JSONDecoder().decode(Refusal.self, from: Data(answer.body))
    let code = told?.code ?? "internal"
    let fault = FaultCode(rawValue: code)
    return AgentError(
      answer.status == 401 || answer.status == 403 ? .auth : .runtime, code,
      told?.error ?? "HTTP status \(answer.status)", remedy: fault?.advice ?? "")
  }

  private func exchange(
    _ client: HttpClient, _ method: String, _ path: String, _ body: [UInt8]
  ) async -> Result<HttpAnswer, HttpFailure> {
    AgentStep.pass(.tell("\(method) \(path)"))
    let race = Race<Result<HttpAnswer, HttpFailure>>()
    begin(client, method, path, body, race)
    return switch await race.result() {
    case .success(let result): result
    case .failure(let error): .failure(HttpFailure(error: error, wasSent: false))
    }
  }

  private func begin(
    _ client: HttpClient, _ method: String, _ path: String, _ body: [UInt8],
    _ race: Race<Result<HttpAnswer, HttpFailure>>
  ) {
    let headers = key.map { [("authorization", "Bearer \($0)")] } ?? []
    let dropped = WhenDropped { race.end(.failure(.closed)) }
    let isAlone = nodes.withLock { $0.clients.count == 1 }
    let timeout = Interval.seconds(isAlone ? AgentLimits.apiSeconds : AgentLimits.apiSecondsOfMany)
    loop.post {
      client.call(method, path, headers: headers, body: body, timeout: timeout) { result in
        withExtendedLifetime(dropped) { race.end(.success(result)) }
      }
    }
  }
}
