import Accounts
import DataPlane
import HttpApi
import NodeCore
import SkillSearch
import Token

/// The credential and the address of a request's caller.
struct Presented: Sendable {
  /// The field in which the holder of an unbound key may name its agent, percent-encoded. It can only hide skills.
  static let agentField = "posthouse-agent"

  /// An API key or a JWT; empty: there is none.
  let credential: String
  let agent: String?
  let peer: String
  /// The request came over the admin socket.
  let isTrusted: Bool

  init(from peer: PeerAddress, isTrusted: Bool = false, field: (String) -> String?) {
    credential = field("authorization").flatMap { bearer($0) } ?? ""
    agent = field(Self.agentField).flatMap { Text.percentDecode($0) }
    self.peer = TokenApi.host(peer.text)
    self.isTrusted = isTrusted
  }
}

/// Decides for whom the catalogue is read, as `StreamGate` decides for whom a queue's stream opens. On loop 0.
struct ViewerGate {
  typealias Reply = (Result<Viewer, Fault>) -> Void

  /// How long a JWT waits for its tenant's node before its signature suffices.
  private static let confirmationTimeout = Interval.seconds(1)

  let authority: Authority
  /// That of loop 0, for its signing keys and revocations.
  let shard: Shard

  private var node: NodeContext { authority.node }
  private var isOpen: Bool { node.settings.auth == .open }

  func identify(_ caller: Presented, _ reply: @escaping Reply) {
    shard.loop.assertCurrent()
    if let why = node.readiness.withheld { return reply(.failure(Fault(.unavailable, why))) }
    if caller.isTrusted { return reply(.success(.anyone)) }
    let claims = try? JWT.verify(
      caller.credential, keys: shard.signingKeys, wall: shard.loop.now.wall,
      allowance: node.settings.clockAllowance)
    if isOpen, claims == nil, Credential(.apiKey, caller.credential) == nil {
      return reply(.success(.anyone))
    }
    if caller.credential.isEmpty { return reply(.failure(Fault(.unauthorized))) }

    // A search counts as a poll of its key: many agents may share the key.
    let request = TokenRequest(.bearer(caller.credential, peer: caller.peer), .prove(polling: true))
    var pending: Reply? = reply
    func finish(_ answer: Result<TokenReply, Fault>) {
      guard let reply = pending.take() else { return }
      do throws(Fault) {
        var viewer = try decide(answer, claims)
        viewer.agent = viewer.agent ?? caller.agent
        reply(.success(viewer))
      } catch {
        authority.adminTokens.noteRefusal(request.caller, error)
        reply(.failure(error))
      }
    }
    let timer = shard.loop.schedule(after: Self.confirmationTimeout) {
      if let claims, suffices(claims) { finish(.failure(Fault(.unavailable))) }
    }
    authority.submit(request) { answer in
      shard.loop.cancel(timer)
      finish(answer)
    }
  }

  private func decide(_ answer: Result<TokenReply, Fault>, _ claims: TokenClaims?) throws(Fault)
    -> Viewer
  {
    switch answer {
    case .success(.proven(let caller)):
      if let fault = shard.ended.fault(caller.principal) { throw fault }
      return try Viewer(caller.principal, caller.scopes, caller.binding)
    case .success: throw Fault(.internal, "an answer of the wrong shape")
    case .failure(let fault):
      if fault.code == .unavailable, let claims {
        if let ended = shard.ended.fault(claims.principal) { throw ended }
        if suffices(claims) { return try Viewer(claims.principal, claims.scopes, claims.binding) }
      }
      guard isOpen, [.unauthorized, .unavailable].contains(fault.code) else { throw fault }
      return .anyone
    }
  }

  private func suffices(_ claims: TokenClaims) -> Bool {
    authority.acceptsUnconfirmed(claims, isCovered: authority.logsCover(claims), on: shard)
  }
}
