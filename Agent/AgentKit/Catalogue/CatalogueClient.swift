internal import Base
internal import ChannelMessages
internal import Codec
internal import SkillRecords

internal import class Report.Lock

/// Asks the `CatalogueService` of the agent's present node, and verifies the answers. It waits out an outage until its task is
/// cancelled.
final class CatalogueClient: Sendable {
  private let links: ClusterLinks
  private let trust: SkillTrust
  private let certifiedTenant: String?
  /// Names the agent, so that the node hides the skills of peers that have revoked it.
  private let metadata: [(String, String)]
  private let loggedRefusals = Lock<Set<String>>([])
  private var link: RelayLink { links.home }

  init(_ context: SkillContext) {
    links = context.links
    trust = context.trust
    certifiedTenant = context.settings.credential?.certificate.tenant
    let name = context.settings.identity
    metadata =
      name.utf8.count > LookupLimits.agentNameBytes
      ? [] : [("posthouse-agent", Text.urlComponent(name))]
  }

  func search(_ query: CatalogueQuery) async throws(AgentError) -> SkillPage {
    var query = query
    query.trusted = try trustedNames()
    let page: CataloguePage = try await ask(CatalogueService.search, query)
    let verifier = try await makeVerifier()
    let skills = page.hits.compactMap { hit -> FoundSkill? in
      guard let entry = hit.entry, var found = accept(entry, by: verifier), query.admits(entry)
      else { return nil }
      found.score = hit.score.isFinite ? hit.score : 0
      return found
    }
    return SkillPage(
      skills: skills, nextPageToken: page.nextPageToken.isEmpty ? nil : page.nextPageToken)
  }

  func describe(_ named: SkillAddress) async throws(AgentError) -> FoundSkill {
    var skill = named
    skill.cluster = try await links.link(to: named.cluster).peer
    let details: CatalogueDetails = try await ask(
      CatalogueService.describe, CatalogueLookup(name: skill.description))
    return try await makeVerifier().check(details, of: skill, named: named)
  }

  /// Returns the skills of all tenants that have exactly this name.
  func namesakes(_ skill: String) async throws(AgentError) -> [DiscoveryMerge.Listed] {
    var query = CatalogueQuery(pattern: skill, limit: LookupLimits.discoverPageSize)
    var listed: [DiscoveryMerge.Listed] = []
    for _ in 0..<LookupLimits.discoverPages {
      let page: CataloguePage = try await ask(CatalogueService.search, query)
      let verifier = try await makeVerifier()
      for entry in page.hits.compactMap(\.entry)
      where (try? SkillAddress(checking: entry.name))?.queue.skill == skill {
        listed.append(DiscoveryMerge.Listed(entry: entry, found: accept(entry, by: verifier)))
      }
      if page.nextPageToken.isEmpty { break }
      query.pageToken = page.nextPageToken
    }
    return listed
  }

  /// As many as a query may have. The node ranks them, so that no stranger takes a partner's place on a page.
  private func trustedNames() throws(AgentError) -> [String] {
    var names: [String] = []
    var bytes = 0
    for name in try trust.trustedNames() {
      bytes += name.utf8.count + RecordLimits.trustedNameCost
      if bytes <= RecordLimits.trustedBytes { names.append(name) }
    }
    return names
  }

  private func makeVerifier() async throws(AgentError) -> RecordVerifier {
    var tenant = certifiedTenant
    if tenant == nil, link.api.hasKey { tenant = try await link.tenant() }
    return RecordVerifier(trust: trust, ownTenant: tenant, now: Int64(clamping: Wall.seconds))
  }

  /// Returns nil for a refused entry, and logs why.
  private func accept(_ entry: CatalogueEntry, by verifier: RecordVerifier) -> FoundSkill? {
    do {
      return try verifier.check(entry)
    } catch {
      let isNew = loggedRefusals.withLock { logged in
        if logged.count >= LookupLimits.loggedRefusals { logged = [] }
        return logged.insert(error.text).inserted
      }
      if isNew { link.monitor.warn("a skill is left out of searches: \(error)") }
      return nil
    }
  }

  /// Calls a method that a node of 0.2.0 lacks. `feature` names it in the error about such a node.
  func ask<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: Request, feature: String = "catalogue"
  ) async throws(AgentError) -> Response {
    var pause = LookupLimits.pauses.lowerBound
    var hasRenewedToken = false
    var wrongAddresses = 0
    while !Task.isCancelled {
      let moves = link.moves
      do throws(AgentError) {
        let response: Response = try await link.askOptional(method, request, metadata: metadata)
        link.monitor.receiveConnected(to: link.address)
        return response
      } catch {
        if error.reason == .wrongService {
          throw AgentError(
            .runtime, "unimplemented", "\(link.address) has no \(feature)",
            remedy:
              "upgrade the relay to 0.3.0 or later; a proxy must forward \(method.path.dropFirst().prefix { $0 != "/" })"
          )
        } else if error.kind == .auth, error.code != "forbidden", !hasRenewedToken {
          hasRenewedToken = true
          await link.api.dropToken()
        } else if error.kind == .transport, !error.isMisconfigured {
          let named = await link.noteFailure(error)
          if error.isWrongAddress { wrongAddresses += 1 }
          if wrongAddresses >= link.namedCount ?? 1 { throw named }
        } else if error.code != "rate_limited" {
          throw error == .closed ? .agentClosed : error
        }
      }
      await link.rest(pause, begunAt: moves)
      pause = min(pause * 2, LookupLimits.pauses.upperBound)
    }
    throw .cancelled
  }
}
