package import DataPlane
import Digest
package import Grpc
import HttpApi
package import NodeCore
package import Token
import TrustMessages

/// Decides whether a stream opens, and for whom.
package struct StreamGate {
  package unowned let node: NodeContext
  /// A hot restart opens streams before the store is open, and so before there are accounts.
  package let findTokenHost: @Sendable () -> TokenHost
  package var tokenHost: TokenHost { findTokenHost() }
  /// True on the admin socket: whoever can open it is the operator.
  package let trusted: Bool

  /// The caller that opens a stream, as far as the request tells.
  private enum Opener {
    case anyone
    case tenant(TokenClaims, Standing)
    /// By an API key: the authority knows whose it is.
    case key(String)
  }

  /// Under `--auth open` nobody is turned away for a credential that this node does not know, or that has expired.
  var isOpen: Bool { node.settings.auth == .open }

  private func opener(
    _ call: GrpcCall, _ shard: Shard, _ needed: Scopes
  ) throws(Fault) -> Opener {
    if node.readiness.isDraining { throw Fault(.draining) }
    if let why = node.readiness.withheld { throw Fault(.unavailable, why) }
    if trusted { return .anyone }
    guard let header = call.metadata("authorization") else {
      if isOpen { return .anyone }
      throw Fault(.unauthorized)
    }
    let claims: TokenClaims
    do throws(Fault) {
      claims = try verify(header, shard.signingKeys, call)
    } catch {
      guard isOpen else { throw error }
      if let text = bearer(header), Credential(.apiKey, text) != nil { return .key(text) }
      return .anyone
    }
    let principal = claims.principal
    if principal.isOfPeer, !call.path.hasPrefix("/posthouse.v1.") {
      throw Fault(
        .forbidden, "an agent of another cluster uses ChannelService and QueueService only")
    }
    if let fault = shard.ended.fault(principal) { throw fault }
    let standing: Standing = try shard.judge(claims.standing)
    try StreamGate.check(claims.scopes, needed)
    let now = shard.loop.now.monotonic
    let isInBudget =
      QueueSession.paths.contains(call.path)
      ? shard.queueStreamBudget.take(principal.key, at: now)
      : shard.streamBudget.take(principal.key, at: now)
    guard isInBudget else {
      throw Fault(.rateLimited, "this key opens streams too fast")
    }
    return .tenant(claims, standing)
  }

  private static func check(_ scopes: Scopes, _ needed: Scopes) throws(Fault) {
    guard let missing = needed.subtracting(scopes).names.first else { return }
    throw Fault(.forbidden, "the token lacks the scope `\(missing)`")
  }

  private func verify(
    _ header: String, _ keys: SigningKeySet, _ call: GrpcCall
  ) throws(Fault) -> TokenClaims {
    guard let text = bearer(header) else {
      throw Fault(.unauthorized, "authorization must be `Bearer ` and a JWT")
    }
    do {
      return try JWT.verify(
        text, keys: keys, wall: call.loop.now.wall, allowance: node.settings.clockAllowance)
    } catch { throw node.softened(error) }
  }

  /// While the node's store opens: looks at what can be looked at without it (`keys` nil: not even at a signature).
  /// All of it is asked again, with what only the store knows, before anything of the stream but its Link is taken.
  package func openEarly(_ call: GrpcCall, keys: SigningKeySet?) -> OpeningStream? {
    do throws(Fault) {
      if !isOpen {
        guard let header = call.metadata("authorization") else { throw Fault(.unauthorized) }
        if let keys { _ = try verify(header, keys, call) }
      }
    } catch {
      note(call, error)
      call.refuse(error.code.grpc, "\(error.code.rawValue): \(error)")
      return nil
    }
    return OpeningStream(call, nodeName: node.settings.nodeName)
  }

  /// Operators: the admin socket, or what `AdminTokens.identifyOperator` says.
  package func identifyOperator(_ call: GrpcCall) -> Operator? {
    if trusted { return tokenHost.adminTokens.makeOperator(from: call.peer) }
    return tokenHost.adminTokens.identifyOperator(
      call.metadata("authorization"), call.peer, at: call.loop.now)
  }

  /// The audit log's name for a stream that is no tenant's; nil: a stranger under `--auth open`.
  private func actor(of call: GrpcCall) -> String? {
    if trusted { return identifyOperator(call)?.actor }
    let text = call.metadata("authorization").flatMap { bearer($0) }
    return text.flatMap { tokenHost.adminTokens.accept($0, at: call.loop.now.wall) }
      .map { tokenHost.adminTokens.makeOperator($0, from: call.peer).actor }
  }

  private func note(_ call: GrpcCall, org: String = "", _ fault: Fault) {
    node.refusals.note(
      "stream", from: call.peer.text, org: org, "\(fault.code.rawValue): \(fault)",
      at: call.loop.now.monotonic)
  }

  /// Opens a session of the given kind, or refuses the call. `needing`: the scopes of whoever calls.
  package func open<S: Session & GrpcHandler>(
    _ call: GrpcCall, needing needed: Scopes = .channels,
    _ make: (SessionID, Shard, Principal) -> S
  ) -> (any GrpcHandler)? {
    let shard = tokenHost.plane.shards[call.loop.index]
    if node.readiness.isMoving {
      // The call crossed our GOAWAY: the client makes it again, on a new connection.
      call.refuseUnprocessed()
      return nil
    }
    let opener: Opener
    do {
      opener = try self.opener(call, shard, needed)
    } catch {
      shard.counts.streamsRefused &+= 1
      if error.code != .draining { note(call, error) }
      call.refuse(error.code.grpc, "\(error.code.rawValue): \(error)")
      return nil
    }
    var principal = Principal.anyone
    if case .tenant(let claims, _) = opener { principal = claims.principal }
    let session = make(shard.sessions.nextID(), shard, principal)
    if case .anyone = opener { session.auditedAs = actor(of: call) }
    call.forgetMetadata()
    shard.sessions.insert(session)
    shard.counts.streamsOpened &+= 1
    if call.userData is OpeningStream { session.pause(by: Session.openingPause) }
    switch opener {
    case .anyone: break
    case .tenant(let claims, let standing):
      session.bound = claims.binding.map { BoundAccess($0) }
      shard.admit(session, as: standing)
      KeyCheck(gate: self, shard: shard, stream: session.id, claims: claims).begin()
      if let exchanged = claims.session {
        let token = TrustRenewalQuery(tenant: claims.org, session: exchanged)
        ExpiryWatch(gate: self, shard: shard, stream: session.id, token: token).watch(
          until: claims.expiresAt)
      }
    case .key(let text): identify(session, text, shard, needed)
    }
    return session
  }

  /// An API key under `--auth open`: one that is known counts for its tenant, as its JWT would.
  private func identify(
    _ session: Session, _ text: String, _ shard: Shard, _ needed: Scopes
  ) {
    session.pause(by: Session.checkPause)
    let id = session.id
    let peer = TokenApi.host(session.call.peer.text)
    tokenHost.submit(
      TokenRequest(.bearer(text, peer: peer), .proveStanding(polling: false)), from: shard.loop
    ) { result in
      guard let session = shard.sessions.find(id) else { return }
      do throws(Fault) {
        switch result {
        case .success(.proven(let caller)):
          if let fault = shard.ended.fault(caller.principal) { throw fault }
          try StreamGate.check(caller.scopes, needed)
          shard.admit(session, as: try shard.judge(caller.standing(at: shard.loop.now.wall)))
          session.bound = caller.binding.map { BoundAccess($0) }
          session.become(caller.principal)
        case .failure(let fault) where fault.code != .unauthorized && fault.code != .unavailable:
          throw fault
        case .success, .failure: break
        }
        session.resume(by: Session.checkPause)
      } catch {
        refuse(session, error)
      }
    }
  }

  func refuse(_ session: Session, _ fault: Fault) {
    note(session.call, org: session.principal.org, fault)
    session.end(fault)
  }

  // MARK: reflection

  /// Reflection answers operators, and agents by whatever lets them open a stream or use the token API.
  package func admitReflection(_ call: GrpcCall, _ done: @escaping (Fault?) -> Void) {
    let header = call.metadata("authorization")
    guard let text = header.flatMap({ bearer($0) }), !text.hasPrefix(AdminCredential.prefix) else {
      return done(isOpen || identifyOperator(call) != nil ? nil : Self.noReflection)
    }
    if trusted { return done(nil) }
    let back = LoopBound(done, on: call.loop)
    let loop = call.loop
    let peer = TokenApi.host(call.peer.text)
    tokenHost.submit(TokenRequest(.bearer(text, peer: peer), .authenticate), from: loop) {
      [self] result in
      guard case .failure(let fault) = result else { return back.value(nil) }
      // While the tenant's node is down its signature must do.
      let isSigned =
        fault.code == .unavailable
        && (try? JWT.verify(
          text, keys: node.signing.value.set, wall: loop.now.wall,
          allowance: node.settings.clockAllowance)) != nil
      if isSigned || isOpen && fault.code == .unauthorized { return back.value(nil) }
      node.refusals.note(
        "reflection", from: peer, "\(fault.code.rawValue): \(fault)", at: loop.now.monotonic)
      back.value(Self.noReflection)
    }
  }

  private static let noReflection = Fault(
    .forbidden,
    "reflection answers operators, and agents that show a valid token or API key")

  package init(node: NodeContext, findTokenHost: @escaping @Sendable () -> TokenHost, trusted: Bool)
  {
    self.node = node
    self.findTokenHost = findTokenHost
    self.trusted = trusted
  }
}
