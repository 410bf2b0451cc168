public import Base
public import Rights
public import TrustMessages

/// The facts about one imagined call, from which `policy explain` gets its answer.
public struct CallExplanation: Sendable {
  public let query: TrustExplainQuery
  public let queue: QueueName
  /// nil: the asker may not see the credentials of the agent's tenant.
  public var agent: TrustAgentFacts?
  /// The `callers` of the skill's workers; nil: the skill does not exist.
  public var workerCallers: [String]?
  public var isExported: Bool = true
  /// The exports of the skill's tenant.
  public var exports: [TrustExport] = []
  public var notes: [String] = []

  /// An empty tenant stands for the skill's, and an empty agent for one that proves no name.
  public init(_ asked: TrustExplainQuery) throws(Fault) {
    guard let queue = QueueName(asked.skill), isOrgName(queue.tenant) else {
      throw Fault(.badRequest, "the skill must be TENANT/SKILL, of a tenant of this cluster")
    }
    let tenant: String = asked.tenant.isEmpty ? queue.tenant : asked.tenant
    guard isTenantName(tenant) else {
      throw Fault(.badRequest, "the agent's tenant must be TENANT or TENANT@CLUSTER")
    }
    do {
      if !asked.agent.isEmpty { _ = try NamePattern(asked.agent) }
    } catch {
      throw Fault(.badRequest, "the agent is invalid: \(error)")
    }
    self.queue = queue
    query = TrustExplainQuery(skill: asked.skill, tenant: tenant, agent: asked.agent)
  }

  public func answer(by table: RightsTable, at wall: Instant) -> TrustExplanation {
    let party: Party = party(by: table)
    let grants = RightsTable.Grants(
      workerCallers: workerCallers ?? [], isExported: isExported,
      isWithinKey: agent?.isOutsideKey != true)
    let ruling: Ruling = table.decide(
      party, calling: queue, grants, .live(atUnix: wall.unixSeconds))
    var answer = TrustExplanation(
      isAllowed: ruling.isAllowed, rule: ruling.text(for: party, skill: query.skill),
      notes: notes + remarks(on: party, ruling, table.policies[queue.tenant]))
    answer.openTo = workerCallers ?? []
    for export in exports where export.skill == query.skill && !export.isByPolicy {
      answer.openTo += (export.callers.isEmpty ? ["*"] : export.callers).map {
        "\($0)@\(export.peer)"
      }
    }
    if ruling.isAllowed, agent?.isKeyRevoked == true {
      answer.notes.append("with a new credential it could call: \(answer.rule)")
      answer.isAllowed = false
      answer.rule = "the API key of \(party.text) is revoked or has expired"
    } else if case .listed(let rule) = ruling {
      answer.rate = rule.rate ?? 0
    }
    return answer
  }

  /// An unknown agent is taken to have a certificate of its tenant's root, from before every revocation.
  private func party(by table: RightsTable) -> Party {
    guard let agent, agent.isKnown else {
      let root: String = table.policies[query.tenant]?.rootFingerprint ?? ""
      return Party(tenant: query.tenant, name: query.agent, root: root)
    }
    guard let certificate = try? AgentCertificate(decoding: agent.certificate) else {
      return Party(tenant: query.tenant, name: query.agent, issuedUnix: agent.keyCreatedUnix)
    }
    return Party(certificate, tenant: query.tenant, name: query.agent)
  }

  private func remarks(on party: Party, _ ruling: Ruling, _ policy: TenantPolicy?) -> [String] {
    var remarks: [String] = []
    if agent == nil {
      remarks.append(
        "the credentials of \(party.tenant) are not visible here: a valid one is assumed")
    } else if agent?.isKnown == false {
      remarks.append("no credential or bound key of \(party.text) is known: a valid one is assumed")
    }
    if case .revoked(_, let entry) = ruling, let time = entry.issuedBeforeUnix {
      remarks.append("the revocation covers credentials issued before \(timeText(time))")
    }
    if workerCallers == nil { remarks.append("no worker has registered the skill \(query.skill)") }
    if ruling == .closedByWorkers, let workerCallers, !workerCallers.isEmpty {
      remarks.append("the workers' `callers` admit only \(workerCallers.joined(separator: ", "))")
    }
    guard let policy else { return remarks + ["tenant \(queue.tenant) has no policy"] }
    if party.tenant != queue.tenant, policy.terms.partners[party.tenant] == nil {
      remarks.append(
        "the policy has no root for \(party.tenant), so only workers whose credentials trust that root accept "
          + "its calls: posthouse policy trust \(party.tenant) FINGERPRINT")
    }
    return remarks
  }
}

extension TokenEngine {
  /// Checks who asks for an explanation. The host gathers the facts, which are on several nodes.
  func admitExplanation(_ query: TrustExplainQuery, _ caller: Caller) throws(Fault) -> Decision {
    let queue: QueueName = try CallExplanation(query).queue
    guard caller.binding == nil, !caller.viaToken,
      caller.isAdmin || caller.principal?.org == queue.tenant
    else {
      throw Fault(
        .forbidden, "this call requires an API key of \(queue.tenant) that is not bound to an agent"
      )
    }
    _ = try policyOwner(queue.tenant, caller)
    return .trust(.done(true))
  }

  /// Describes the agent's newest credential. One with an active key has precedence, and then the narrowest certificate.
  func describeAgent(_ query: TrustExplainQuery, at now: Now) throws(Fault) -> Decision {
    let channel: String = try CallExplanation(query).queue.asChannel
    let account: Account = try account(named: query.tenant)
    typealias Candidate = (key: KeyRecord?, certificate: AgentCertificate?)
    var candidates: [Candidate] = account.keys.values
      .oldestFirst { $0.isApiKey && $0.binding?.isAgent(query.agent) == true }.map { ($0, nil) }
    for (key, list) in account.certificates {
      for seen in list where seen.certificate.agent.matches(query.agent) {
        candidates.append((account.keys[key], seen.certificate))
      }
    }
    func rank(_ one: Candidate) -> (Int, Int, Int64, Instant) {
      let active: Int = one.key?.isActive(now.wall) == true ? 1 : 0
      let named: Int = one.certificate?.agent.rank ?? -1
      return (active, named, one.certificate?.issuedUnix ?? 0, one.key?.created ?? .zero)
    }
    guard let (key, certificate) = candidates.max(by: { rank($0) < rank($1) }) else {
      return .trust(.agentFacts(TrustAgentFacts()))
    }
    let facts = TrustAgentFacts(
      isKnown: true, certificate: certificate?.encoded ?? [],
      keyCreatedUnix: key?.created.unixSeconds ?? 0,
      isOutsideKey: key?.binding?.allows(.publish, channel) == false,
      isKeyRevoked: key?.isActive(now.wall) == false)
    return .trust(.agentFacts(facts))
  }
}
