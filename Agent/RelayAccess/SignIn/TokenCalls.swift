package import AgentBase
internal import Base
internal import Credentials
internal import Json

internal import class Report.Lock

/// The answer of `GET /v1/peers`.
package struct PeerList: Sendable {
  package struct Export: Sendable {
    package var skill: String
    package var peer: String
    package var description: String
    package var tags: [String: String] = [:]
  }

  /// The name of the agent's own cluster; empty: it has none.
  package var cluster = ""
  package var peers: [String] = []
  package var skills: [Export] = []

  /// Any other JSON, such as an older relay's refusal, is an empty list.
  init(_ json: JsonValue = .null) {
    cluster = json["cluster"]?.text ?? ""
    peers = json["peers"]?.items.compactMap { $0.text } ?? []
    for item in json["skills"]?.items ?? [] {
      guard let skill = item["skill"]?.text, let peer = item["peer"]?.text else { continue }
      var export = Export(skill: skill, peer: peer, description: item["description"]?.text ?? "")
      if case .object(let tags)? = item["tags"] {
        for (name, value) in tags { export.tags[name] = value.text }
      }
      skills.append(export)
    }
  }

  /// False for a peer. Throws `not_found` for any other name.
  package func isOwn(_ name: String) throws(AgentError) -> Bool {
    if name == cluster || peers.contains(name) { return name == cluster }
    throw AgentError(
      .runtime, "not_found", "\(name) is not a peer of this agent's cluster",
      remedy: "check the name; operators make clusters peers with `posthouse federation add`")
  }
}

/// The token API of one cluster, with the agent's credential.
/// SAFETY: all but `hasKey` is touched on the loop only.
package final class TokenCalls: @unchecked Sendable {
  let client: ApiClient
  package let keeper: TokenKeeper
  private let isKeyed: Lock<Bool>
  /// Whether the agent has any credential.
  package var hasKey: Bool { isKeyed.withLock { $0 } }

  init(_ client: ApiClient, _ settings: AccessSettings) {
    self.client = client
    keeper = TokenKeeper(settings.signIn, agent: settings.identity, client)
    keeper.prover = settings.credential.map { CertificateProver($0, agent: settings.identity) }
    isKeyed = Lock(settings.signIn.hasKey)
  }

  /// Signs in with the credential of these settings from now on.
  func renew(_ settings: AccessSettings, signIn: SignIn) {
    isKeyed.withLock { $0 = signIn.hasKey }
    keeper.renew(
      signIn, settings.credential.map { CertificateProver($0, agent: settings.identity) })
  }

  func close() {
    keeper.close()
    client.close()
  }

  /// `read` returns nil for a body that has not the answer's form. The call fails with the refusal or with the last failure.
  package func ask<Answer>(
    _ call: TokenCall, reading read: @escaping ([UInt8]) -> Answer?,
    _ done: @escaping ResultCallback<Answer>
  ) -> Cancellation {
    ApiExchange(call, reading: read, client, keeper, done).start()
  }

  /// The tenant that the agent's JWT names.
  package func tenant(_ done: @escaping ResultCallback<String>) -> Cancellation {
    keeper.token { done($0.flatMap { RelayClaims.read($0) }.map { $0.org }) }
  }

  /// The list is empty without a credential, and at an older relay.
  package func peers(withSkill skill: String = "", _ done: @escaping ResultCallback<PeerList>)
    -> Cancellation
  {
    guard hasKey else { return client.loop.soon { done(.success(PeerList())) } }
    var call = TokenCall(safe: "GET", "/v1/peers?skill=\(Text.urlComponent(skill))")
    call.answerStatus = 404
    return ask(call, reading: { JsonValue(parsing: $0).map { PeerList($0) } }) { result in
      done(result.flatMapError { $0.code == "unimplemented" ? .success(PeerList()) : .failure($0) })
    }
  }

  /// Asks for the proof with which the agent signs in at a peer.
  func assertion(for agent: String, to peer: String, _ done: @escaping ResultCallback<SignIn.Proof>)
    -> Cancellation
  {
    func read(_ body: [UInt8]) -> SignIn.Proof? {
      guard let json = JsonValue(parsing: body), let token = json["token"]?.text,
        let tenant = json["tenant"]?.text, let urls = json["urls"], let ca = json["authority"]?.text
      else { return nil }
      var proof = SignIn.Proof(token: token, tenant: tenant)
      proof.site = PeerSite(
        urls: urls.items.compactMap { $0.text }, ca: ca.isEmpty ? nil : .pem(ca))
      return proof
    }
    let body: [JsonMember] = [("peer", .string(peer)), ("agent", .string(agent))]
    return ask(TokenCall(signInAt: "/v1/assertions", body), reading: read, done)
  }
}
