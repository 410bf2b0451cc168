package import DataPlane
import HttpApi
package import NodeCore
package import Token

/// The credential and the address of a request's caller.
package struct Presented: Sendable {
  /// The field in which the holder of an unbound key may name its agent, percent-encoded. Only searches use it.
  static let agentField = "posthouse-agent"

  /// An API key or a JWT; empty: there is none.
  let credential: String
  package let agent: String?
  package let peer: String
  /// The request came over the admin socket.
  let isTrusted: Bool

  package init(from peer: PeerAddress, isTrusted: Bool = false, field: (String) -> String?) {
    credential = field("authorization").flatMap { bearer($0) } ?? ""
    agent = field(Self.agentField).flatMap { Text.percentDecode($0) }
    self.peer = TokenApi.host(peer.text)
    self.isTrusted = isTrusted
  }

  init(_ credential: String, peer: String) {
    self.credential = credential
    agent = nil
    self.peer = peer
    isTrusted = false
  }
}

/// The tenant and the rights of a valid API key or token.
package typealias KeyHolder = (
  principal: Principal, scopes: Scopes, binding: KeyBinding?, standing: Standing
)

/// Decides for whom a single request is answered, as `StreamGate` decides for whom a stream opens. On loop 0.
package struct RequestGate: Sendable {
  /// nil: a caller on the admin socket, or one without a valid credential under `--auth open`.
  package typealias Reply = (Result<KeyHolder?, Fault>) -> Void

  /// How long a JWT waits for its tenant's node before its signature suffices.
  private static let confirmationTimeout = Interval.seconds(1)

  let tokenHost: TokenHost
  /// That of loop 0, for its signing keys and revocations.
  package let shard: Shard

  package init(tokenHost: TokenHost, shard: Shard) {
    self.tokenHost = tokenHost
    self.shard = shard
  }

  private var node: NodeContext { tokenHost.node }
  private var isOpen: Bool { node.settings.auth == .open }

  /// With `skill`, the key's list of skills must cover it, as for an export. Only the tenant's node knows that list, so a JWT's
  /// signature never suffices then.
  package func identify(_ caller: Presented, owning skill: String? = nil, _ reply: @escaping Reply)
  {
    shard.loop.assertCurrent()
    if let why = node.readiness.withheld { return reply(.failure(Fault(.unavailable, why))) }
    if caller.isTrusted { return reply(.success(nil)) }
    let claims = try? JWT.verify(
      caller.credential, keys: shard.signingKeys, wall: shard.loop.now.wall,
      allowance: node.settings.clockAllowance)
    if isOpen, claims == nil, Credential(.apiKey, caller.credential) == nil {
      return reply(.success(nil))
    }
    if caller.credential.isEmpty { return reply(.failure(Fault(.unauthorized))) }

    // A request counts as a poll of its key: many agents may share the key.
    let proof =
      skill.map { TokenAction.proveExporter(skill: $0, isStrict: true) }
      ?? .proveStanding(polling: true)
    let request = TokenRequest(.bearer(caller.credential, peer: caller.peer), proof)
    let fallback = skill == nil ? claims : nil
    var pending: Reply? = reply
    func finish(_ answer: Result<TokenReply, Fault>) {
      guard let reply = pending.take() else { return }
      reply(Result { () throws(Fault) in try decide(answer, fallback) })
    }
    let timer = shard.loop.schedule(after: Self.confirmationTimeout) {
      if let fallback, suffices(fallback) { finish(.failure(Fault(.unavailable))) }
    }
    tokenHost.submit(request) { answer in
      shard.loop.cancel(timer)
      finish(answer)
    }
  }

  /// Logs a refusal, whether by `identify` or by the rules of the service.
  package func noteRefusal(of caller: Presented, _ fault: Fault) {
    if caller.credential.isEmpty { return }
    tokenHost.adminTokens.noteRefusal(.bearer(caller.credential, peer: caller.peer), fault)
  }

  private func decide(_ answer: Result<TokenReply, Fault>, _ claims: TokenClaims?) throws(Fault)
    -> KeyHolder?
  {
    switch answer {
    case .success(.proven(let caller)):
      if let fault = shard.ended.fault(caller.principal) { throw fault }
      return (
        caller.principal, caller.scopes, caller.binding,
        try shard.judge(caller.standing(at: shard.loop.now.wall))
      )
    case .success: throw Fault(.internal, "an answer of the wrong shape")
    case .failure(let fault):
      if fault.code == .unavailable, let claims {
        if let ended = shard.ended.fault(claims.principal) { throw ended }
        if suffices(claims) {
          return (claims.principal, claims.scopes, claims.binding, try shard.judge(claims.standing))
        }
      }
      guard isOpen, [.unauthorized, .unavailable].contains(fault.code) else { throw fault }
      return nil
    }
  }

  private func suffices(_ claims: TokenClaims) -> Bool {
    tokenHost.acceptsUnconfirmed(claims, isCovered: tokenHost.logsCover(claims), on: shard)
  }
}
