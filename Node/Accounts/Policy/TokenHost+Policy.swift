import CatalogueHost
import ChannelMessages
import DataPlane
import Digest
import NodeCore
import SkillItems
import SkillSearch
import Token
import TrustMessages

// The host's part of the requests about policies. On loop 0.
extension TokenHost {
  /// The serial of the policy of the tenant that has got this token; nil: it has none here.
  package func policySerial(for token: String) -> UInt64? {
    TokenRequest(.bearer(token, peer: ""), .authenticate).home
      .flatMap { rights.board.entry(of: $0)?.policy?.serial }
  }

  /// Returns a reply that adds the nodes which lack the uploaded policy.
  func confirmingPolicy(_ request: TokenRequest, _ reply: @escaping Reply) -> Reply {
    { [self] result in
      guard case .success(.trust(.policy(var stored))) = result,
        case .tenant(let tenant) = request.subject, let entry = rights.board.entry(of: tenant)
      else { return reply(result) }
      rights.reportUnfinished()
      rights.publish([entry]) { unconfirmed in
        stored.unconfirmed = unconfirmed
        reply(.success(.trust(.policy(stored))))
      }
    }
  }

  /// Answers the holder of a JWT from this node's board, which also works while the tenant's owner is out of reach.
  func readPolicy(_ request: TokenRequest, _ reply: @escaping Reply) {
    guard cluster != nil, node.rights.snapshot.isCurrent,
      case .bearer(let token, let peer) = request.caller, Credential(.apiKey, token) == nil
    else { return route(request, reply) }
    let gate = RequestGate(tokenHost: self, shard: plane.shards[0])
    gate.identify(Presented(token, peer: peer)) { [self] result in
      switch result {
      case .failure(let fault): reply(.failure(fault))
      case .success(let holder?) where !holder.principal.isOfPeer:
        let policy: TenantPolicy? = rights.board.entry(of: holder.principal.tenant)?.policy
        reply(.success(.trust(.policy(TrustStoredPolicy(policy)))))
      case .success: route(request, reply)
      }
    }
  }

  // MARK: explaining a call

  private typealias Step = (CallExplanation) -> Void

  func explain(_ query: TrustExplainQuery, _ request: TokenRequest, _ reply: @escaping Reply) {
    route(request) { [self] admission in
      guard case .success = admission, let call = try? CallExplanation(query) else {
        return reply(admission)
      }
      findCaller(of: call, for: request.caller, reply) { [self] call in
        findExports(of: call, reply) { [self] call in
          findSkill(of: call, reply) { [self] call in
            let answer: TrustExplanation = call.answer(by: rights.board.table, at: loop.now.wall)
            reply(.success(.trust(.explanation(answer))))
          }
        }
      }
    }
  }

  /// Looks up a peer's export, or an agent's credential. Only an operator learns about another tenant's credentials.
  private func findCaller(
    of call: CallExplanation, for asker: TokenCaller, _ reply: @escaping Reply,
    then next: @escaping Step
  ) {
    let query: TrustExplainQuery = call.query
    let isOperator: Bool = if case .admin = asker { true } else { false }
    let isLocal: Bool = isOrgName(query.tenant)
    if isLocal, !isOperator, query.tenant != call.queue.tenant { return next(call) }
    let question: TrustRequest.Kind =
      isLocal
      ? .describeAgent(query) : .checkCall(TrustCallQuery(tenant: query.tenant, skill: query.skill))
    route(TokenRequest(.admin(actor: "node"), .trust(question))) { result in
      var call: CallExplanation = call
      switch result {
      case .success(.trust(.agentFacts(let facts))): call.agent = facts
      case .success(.trust(.done(let isExported))): call.isExported = isExported
      case .failure(let fault) where fault.code == .notFound:
        call.agent = TrustAgentFacts()
        call.notes.append("this cluster has no tenant \(query.tenant)")
      default:
        return reply(.failure(result.fault ?? Fault(.internal, "an answer of the wrong shape")))
      }
      next(call)
    }
  }

  private func findExports(
    of call: CallExplanation, _ reply: @escaping Reply, then next: @escaping Step
  ) {
    let action: TokenAction = .trust(.listExports(TrustFilter(name: call.queue.tenant)))
    route(TokenRequest(.admin(actor: "node"), action)) { result in
      guard case .success(.trust(.exports(let list))) = result else { return reply(result) }
      var call: CallExplanation = call
      call.exports = list.exports
      next(call)
    }
  }

  private func findSkill(
    of call: CallExplanation, _ reply: @escaping Reply, then next: @escaping Step
  ) {
    let name: String = call.query.skill
    var call: CallExplanation = call
    guard let catalogue else {
      call.workerCallers = []
      call.notes.append("the node is stopped, so the workers' `callers` are not considered")
      return next(call)
    }
    let finish: (Result<[String], Fault>) -> Void = { callers in
      if let fault = callers.fault, fault.code != .notFound { return reply(.failure(fault)) }
      call.workerCallers = try? callers.get()
      next(call)
    }
    let pending = LoopBound(Optional(finish), on: loop)
    catalogue.loop.post { [loop] in
      catalogue.whenReady {
        catalogue.entry(name, for: .anyone) { entry in
          loop.post { pending.value.take()?(entry.map(\.callers)) }
        }
      }
    }
  }
}
