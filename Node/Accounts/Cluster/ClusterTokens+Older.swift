import NodeCore
import Token

// During a rolling upgrade a tenant's node may know fewer kinds of requests than the node that is asked. On loop 0.
extension ClusterTokens {
  /// Sends a request again in the form that older nodes know. False: it has no other form.
  func sendOlder(
    _ request: TokenRequest, of tenant: TenantID, _ wait: TokenWait, _ reply: @escaping Reply
  ) -> Bool {
    if case .proven(var proven) = request.caller, proven.statedStanding != nil {
      proven.statedStanding = nil
      send(TokenRequest(.proven(proven), request.action), of: tenant, wait, reply)
      return true
    }
    if let older = request.action.fallback {
      send(TokenRequest(request.caller, older), of: tenant, wait, reply)
      return true
    }
    if case .proveExporter = request.action {
      reply(.failure(Fault(.unimplemented, "the node that has the tenant's keys must be upgraded")))
      return true
    }
    if case .proven(var proven) = request.caller, proven.terms != nil {
      proven.terms = nil
      send(TokenRequest(.proven(proven), request.action), of: tenant, wait, reply)
      return true
    }
    guard case .putWelcomes(let ids, let welcome) = request.action else { return false }
    guard (1...JoinLimits.batch).contains(ids.count) else {
      reply(.failure(Fault(.badRequest, "request_ids has 1 to \(JoinLimits.batch) items")))
      return true
    }
    if case .proven = request.caller {
      putEach(ids[...], welcome, request.caller, of: tenant, stored: [], reply)
      return true
    }
    // Proven first, so that the batch counts as one call of the key.
    prove(request, tenant, wait) { [self] result in
      switch result {
      case .success(let proven):
        putEach(ids[...], welcome, .proven(proven), of: tenant, stored: [], reply)
      case .failure(let fault): reply(.failure(fault))
      }
    }
    return true
  }

  /// Explains the failure of a request that older nodes know in no form; nil: the failure has another cause.
  func refusal(of request: TokenRequest, by peer: NodeID, _ fault: Fault) -> Fault? {
    guard fault.code == .badRequest else { return nil }
    switch request.action {
    case .changeLimits, .grantAgent, .revokeAgent, .refuseJoin, .createBoundKey, .checkGuests,
      .trust, .getKeySkills, .setKeySkills, .skillLimit, .setSkillLimit:
      break
    default:
      guard case .proven(let proven) = request.caller, proven.binding != nil else { return nil }
    }
    let name = map.node(peer)?.name ?? "\(peer)"
    return Fault(.unimplemented, "node \(name), which has this tenant, runs an older version")
  }

  private func putEach(
    _ ids: ArraySlice<String>, _ welcome: [UInt8], _ caller: TokenCaller, of tenant: TenantID,
    stored: [String],
    _ reply: @escaping Reply
  ) {
    guard let id = ids.first else { return reply(.success(.welcomesStored(ids: stored))) }
    func next(_ stored: [String]) {
      putEach(ids.dropFirst(), welcome, caller, of: tenant, stored: stored, reply)
    }
    let request = TokenRequest(caller, .putWelcome(request: id, welcome: welcome))
    guard request.subject == .tenant(tenant), !stored.contains(id) else { return next(stored) }
    send(request, of: tenant, TokenWait(from: loop.now.monotonic)) { result in
      switch result {
      case .success: next(stored + [id])
      case .failure(let fault) where fault.code == .notFound || fault.reason == .otherWelcome:
        next(stored)
      case .failure(let fault): reply(.failure(fault))
      }
    }
  }
}
