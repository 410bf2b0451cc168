import AgentBase
import Base
import ChannelMessages
import Credentials

/// A worker's own decision on a caller, whom the relay has admitted.
package enum CallerAccess: Equatable {
  case admitted
  /// The worker lacks a policy, so the call goes back uncounted.
  case awaitsPolicy(String)
  /// Neither the worker's `callers` nor its policy admit the caller's tenant. Another worker's may.
  case closed
  case refused(String)

  /// `isVerified`: a trusted root or a given fingerprint proves the caller's name.
  init(
    of session: CallSession, in tenant: String, isVerified: Bool, to skill: QueueName,
    workerCallers: [String], _ roots: TrustedRoots
  ) {
    var party = Party(tenant: tenant, name: isVerified ? session.head.agent : "")
    if let certificate = session.certificate {
      if let error = roots.missingPolicy(for: certificate, of: tenant) {
        self = .awaitsPolicy(error.text)
        return
      }
      switch roots.judge(certificate, of: tenant, name: session.head.agent, at: nil) {
      case .revoked(let reason):
        self = .refused(reason)
        return
      case .verified: party = Party(certificate, tenant: tenant, name: party.name)
      case .unknownTenant, .refused: break
      }
    }
    var table = RightsTable()
    if tenant != skill.tenant { table.policies[tenant] = roots.policy(of: tenant) }
    if let own = roots.ownPolicy { table.policies[own.tenant] = own }
    // The call's time counts only for bans, which the relay alone knows.
    let ruling: Ruling = table.decide(
      party, calling: skill, RightsTable.Grants(workerCallers: workerCallers),
      .stored(createdUnixMs: 0))
    if ruling.isAllowed {
      self = .admitted
    } else if ruling == .closedByWorkers {
      self = .closed
    } else {
      self = .refused(ruling.text(for: party, skill: skill.description))
    }
  }
}
