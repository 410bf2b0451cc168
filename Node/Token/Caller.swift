internal import Base
internal import Digest
internal import Rights
internal import Trust
internal import TrustMessages

/// The caller that a request acts for, once it is known.
struct Caller {
  /// nil: an operator.
  var principal: Principal?
  var scopes: Scopes
  /// The request came with a JWT, not with the API key itself.
  var viaToken = false
  /// For the audit log.
  var actor: String
  /// For another node's tenant: whether that node says it is over its quota. nil: the accounts here
  /// say it.
  var isOverQuota: Bool?
  /// nil: its key is not bound to an agent.
  var binding: KeyBinding?
  /// nil: an operator, or proved by another node without them.
  var terms: CallerTerms?
  /// nil: an operator, or proved by another node, which has then checked the key's skills (`TokenAction.proof`).
  var key: KeyRecord?
  /// nil: an operator, or proved by another node without it.
  var standing: Standing?
  /// The certificate that this request has proved.
  var certificate: SeenCertificate?
  /// The skills that verified certificates give its key. An SDK exports them with the key alone.
  var certifiedSkills: [ServedSkills] = []

  var isAdmin: Bool { principal == nil }

  static func actor(_ principal: Principal, _ binding: KeyBinding?) -> String {
    guard principal.isOfPeer else {
      let key: String = "key:\(RecordAddress(tenant: principal.tenant, record: principal.key))"
      return AuditActor.adding(
        "agent", binding?.agent, to: AuditActor.adding("tenant", principal.org, to: key))
    }
    return "guest:" + TrustGuest(tenant: principal.org, agent: binding?.agent ?? "").name
  }

  /// Adds the agent of an unbound key to `actor`, if a verified certificate names one.
  static func naming(_ standing: Standing?, _ binding: KeyBinding?, in actor: String) -> String {
    AuditActor.adding("agent", binding == nil ? standing?.party.name : nil, to: actor)
  }

  /// Operators have every right.
  func require(_ scope: Scopes) throws(Fault) {
    guard scopes.contains(scope) else {
      throw Fault(.forbidden, "this needs the scope \(scope.claim)")
    }
  }

  /// For a side effect of a call, which requires the scope of the call that has it directly.
  func require(_ scope: Scopes, to effect: String) throws(Fault) {
    guard scopes.contains(scope) else {
      throw Fault(.forbidden, "this needs the scope \(scope.claim) to \(effect)")
    }
  }

  func requireAdmin() throws(Fault) {
    if !isAdmin { throw Fault(.forbidden) }
  }

  func audit(_ action: String, _ subject: String, _ values: [AuditValue] = []) -> TokenEffect {
    let named: String = Self.naming(standing, binding, in: actor)
    return .audit(action: action, actor: named, subject: subject, values: values)
  }
}
