package import AgentBase
import Base
import Credentials

/// Keeps an agent's policies current. It takes those that nodes push, asks for its own tenant's when the relay shows another
/// serial, and offers that policy to a relay that has lost it. SAFETY: all but `init` is touched on the loop only.
package final class PolicyKeeper: @unchecked Sendable {
  /// The pause after a request, which doubles while requests bring nothing new.
  private static let pauses: ClosedRange<Interval> = .milliseconds(250)...Interval.seconds(8)
  /// The most tenants without a root that are remembered, and the most warnings. A full set is emptied.
  private static let mostRemembered: Int = 4_096

  /// The tenant of the agent's credential.
  package let tenant: String?
  /// The serial of that tenant's accepted policy; 0: there is none.
  package private(set) var serial: UInt64 = 0
  /// The reason for which the agent starts and sends no call: its own tenant's policy is below the floor.
  package private(set) var obstacle: AgentError?
  /// The final error of an agent that its own policy revokes.
  package private(set) var revocation: AgentError?

  private let roots: TrustedRoots
  private let settings: CallSettings
  private let loop: any HostLoop
  private var source: (any PolicySource)?
  private var observers: [(number: UInt64, report: (String) -> Void)] = []
  private var waiters: [(number: UInt64, tenants: [String], done: () -> Void)] = []
  private var lastNumber: UInt64 = 0
  /// The serial that the relay has shown in place of the agent's, until a request has settled the difference.
  private var shownSerial: UInt64?
  private var request: Cancellation?
  private var offer: Cancellation?
  private var pauseTimer: Cancellation?
  private var pause: Interval = PolicyKeeper.pauses.lowerBound
  /// The tenants without a root that wait for a fresh policy, and those that have had one.
  private var unchecked: Set<String> = []
  private var checked: Set<String> = []
  private var warnings: Set<String> = []

  package init(
    _ settings: CallSettings, _ roots: TrustedRoots, _ clusters: any ClusterDirectory,
    on loop: any HostLoop
  ) {
    self.settings = settings
    self.roots = roots
    self.loop = loop
    tenant = roots.own?.tenant
    if tenant == nil { return }
    assess()
    source = clusters.policySource
    if source != nil { loop.post { [self] in start() } }
  }

  private func start() {
    source?.watchPolicySerial { [self] in noteRelaySerial($0) }
    source?.whenClosed { [self] in close() }
    roots.policies.watchFloors { [self] tenant in loop.post { self.noteChange(of: tenant) } }
  }

  private func close() {
    source = nil
    roots.policies.watchFloors(nil)
    for running in [request.take(), offer.take(), pauseTimer.take()] { running?.cancel() }
    observers = []
    waiters = []
  }

  // MARK: changes

  /// Reports each tenant, without its cluster, whose policy or floor has changed.
  package func observe(_ report: @escaping (String) -> Void) -> Cancellation {
    lastNumber += 1
    observers.append((lastNumber, report))
    return Cancellation { [self, lastNumber] in observers.removeAll { $0.number == lastNumber } }
  }

  /// Judges the agent's credential again, as after its renewal.
  package func review() { if let tenant { noteChange(of: tenant) } }

  private func noteChange(of tenant: String) {
    assess()
    for observer in observers { observer.report(tenant) }
    proceed()
  }

  private func assess() {
    guard let tenant, let certificate = settings.credential?.certificate else { return }
    let held: UInt64 = roots.ownPolicy?.serial ?? 0
    if exchange(&serial, with: held) != held {
      pause = Self.pauses.lowerBound
      if shownSerial ?? 0 <= held { shownSerial = nil }
    }
    obstacle = roots.missingPolicy(for: certificate, of: tenant)
    revocation = nil
    guard obstacle == nil,
      let reason = roots.revocation(of: certificate, in: tenant, name: settings.identity)
    else { return }
    let error = AgentError(
      .auth, "key_revoked", reason, remedy: "ask the tenant's owner for a new credential")
    // A newer policy may lift the revocation.
    if isNewerShown { obstacle = error } else { revocation = error }
  }

  private var isNewerShown: Bool { shownSerial ?? 0 > serial }

  // MARK: the relay's word

  /// Takes a POLICY response. `peer`: the cluster that has sent it, in whose terms `name` is; nil: the agent's own.
  package func receive(_ encoded: [UInt8], of name: String, from peer: String?) {
    guard isTenantName(name) else { return }
    switch take(encoded, of: MemberName.qualified(name, at: peer)) {
    case (.incomplete, let shown)?: noteRelaySerial(shown)
    case (.outdated, _)? where peer == nil, (.forked, _)?: noteRelaySerial(0)
    default: noteRelaySerial(serial)
    }
  }

  private func take(_ encoded: [UInt8], of name: String) -> (TrustedRoots.PolicyReceipt, UInt64)? {
    do throws(CredentialError) {
      let policy = try TenantPolicy(decoding: encoded)
      let receipt: TrustedRoots.PolicyReceipt = roots.receive(policy, of: name)
      if receipt == .accepted || receipt == .forked { noteChange(of: policy.tenant) }
      if receipt == .foreign {
        warnOnce(
          "a policy of \(name) is ignored: its root \(policy.rootFingerprint) is not trusted")
      }
      return (receipt, policy.serial)
    } catch {
      warnOnce("a policy of \(name) is ignored: it is malformed or forged")
      return nil
    }
  }

  /// Takes the serial that the relay shows for the agent's own tenant; 0: it shows no policy.
  package func noteRelaySerial(_ shown: UInt64) {
    if source == nil { return }
    if shown != serial { shownSerial = max(shownSerial ?? 0, shown) }
    if revocation != nil { assess() }
    proceed()
  }

  private func warnOnce(_ text: String) {
    if warnings.count >= Self.mostRemembered { warnings = [] }
    if warnings.insert(text).inserted { roots.warn(text) }
  }

  // MARK: tenants without a root

  /// Whether a caller has to wait for a fresh policy, which may name the root of the skill's tenant.
  package func awaitsRoot(of skill: SkillAddress) -> Bool {
    if awaitsRoots(of: [skill.tenant]) { return true }
    if serial > 0, lacksRoot(skill.tenant), lacksRoot(skill.queue.tenant) {
      warnOnce(
        "the policy names no root for \(skill.tenant), so its skills are trusted on first use unless their fingerprints "
          + "are given (run `posthouse policy trust \(skill.tenant) FINGERPRINT`)")
    }
    return false
  }

  /// Calls back once the agent has asked for any policy that it needs to judge these tenants, also if the request has failed.
  package func awaitPolicy(about tenants: [String], _ done: @escaping () -> Void) -> Cancellation {
    guard let source else { return loop.schedule(after: .seconds(0), done) }
    lastNumber += 1
    let number: UInt64 = lastNumber
    let signIn: Cancellation = source.awaitSignIn { [self] in
      guard awaitsRoots(of: tenants) || isNewerShown else { return done() }
      waiters.append((number, tenants, done))
    }
    return Cancellation { [self] in
      signIn.cancel()
      waiters.removeAll { $0.number == number }
    }
  }

  private func lacksRoot(_ tenant: String) -> Bool { (try? roots.root(of: tenant)) == nil }

  private func awaitsRoots(of tenants: [String]) -> Bool {
    guard source != nil, serial > 0 || isNewerShown else { return false }
    let rootless: Set<String> = Set(tenants).filter(lacksRoot)
    let fresh: Set<String> = rootless.subtracting(checked)
    if !fresh.isSubset(of: unchecked), unchecked.count < Self.mostRemembered {
      unchecked.formUnion(fresh)
      pause = Self.pauses.lowerBound
      pauseTimer.take()?.cancel()
      proceed()
    }
    return !fresh.isEmpty || !rootless.isEmpty && isNewerShown
  }

  // MARK: requests

  /// Ends the waits that are over, and starts a request if one is due.
  private func proceed() {
    if !isNewerShown { resumeWaiters { unchecked.isDisjoint(with: $0) } }
    guard request == nil, pauseTimer == nil,
      shownSerial != nil || obstacle != nil || !unchecked.isEmpty
    else { return }
    request = source?.fetchPolicy { [self, unchecked, shownSerial, serial] result in
      if case .failure(let error) = result, error.isRetriable {
        resumeWaiters { _ in true }
      } else {
        if checked.count >= Self.mostRemembered { checked = [] }
        receive(result, askedWith: serial, shown: shownSerial ?? 0)
        checked.formUnion(unchecked)
        self.unchecked.subtract(unchecked)
        if self.shownSerial == shownSerial { self.shownSerial = nil }
      }
      endRequest()
    }
  }

  private func resumeWaiters(where isOver: ([String]) -> Bool) {
    while let index = waiters.firstIndex(where: { isOver($0.tenants) }) {
      waiters.remove(at: index).done()
    }
  }

  private func endRequest() {
    request = nil
    pauseTimer = loop.schedule(after: pause) { [self] in
      pauseTimer = nil
      proceed()
    }
    pause = min(pause.scaled(by: 2), Self.pauses.upperBound)
    if let tenant, obstacle?.kind == .auth { noteChange(of: tenant) } else { proceed() }
    if let obstacle { warnOnce("the agent starts and sends no calls: \(obstacle.description)") }
  }

  /// `held`: the agent's serial at the request's start. A pushed policy can overtake the answer.
  private func receive(_ result: Result<[UInt8], AgentError>, askedWith held: UInt64, shown: UInt64)
  {
    guard let tenant else { return }
    switch result {
    case .failure(let error): warnOnce("cannot get the policy of \(tenant): \(error.description)")
    case .success(let encoded) where encoded.isEmpty:
      if held > 0 { offerPolicy(inPlaceOf: "no policy") }
    case .success(let encoded):
      switch take(encoded, of: tenant) {
      case (.outdated, let stored)? where held == serial, (.forked, let stored)?:
        let kind: String = stored < serial ? "an older" : "a forked"
        offerPolicy(inPlaceOf: "\(kind) policy, with the serial \(stored),")
      case (.incomplete, _)?: warnOnce("a policy of \(tenant) is ignored: it lacks its rules")
      default: break
      }
    }
    // One node may lag behind another for a moment.
    if shown > serial, pause >= .seconds(1) {
      warnOnce(
        "the relay names the serial \(shown) for the policy of \(tenant), but has not shown that policy"
      )
    }
  }

  private func offerPolicy(inPlaceOf stored: String) {
    guard offer == nil, let policy = roots.ownPolicy else { return }
    warnOnce(
      "the relay shows \(stored) for \(policy.tenant), as after a restore: this agent keeps the serial \(policy.serial), "
        + "and offers it to the relay")
    upload(policy.uploads[...], of: policy.tenant)
  }

  private func upload(_ parts: ArraySlice<[UInt8]>, of tenant: String) {
    guard let part = parts.first else { return }
    offer = source?.offerPolicy(part) { [self] error in
      offer = nil
      upload(parts.dropFirst(), of: tenant)
      guard let error else { return }
      warnOnce(
        "the relay has not accepted the policy of \(tenant): \(error.text) (run `posthouse policy push`)"
      )
      if error.isRetriable { noteRelaySerial(0) }
    }
  }
}
