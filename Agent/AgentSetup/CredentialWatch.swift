package import AgentBase
internal import AgentProcess
internal import Base
package import Credentials
package import RelayAccess

/// Follows an open agent's credential: adopts each renewal of its file, and warns of its expiry.
///
/// The watch polls, as notifications miss the swap of a linked folder and the changes on a network volume. An unchanged file
/// costs one `stat` a second. SAFETY: all but `init` is touched on the loop only.
///
/// A renewal goes to each cluster's `TokenKeeper`, which signs in again, and to `CurrentCredential`, which all other parts
/// read. The workers then endorse their keys and sign their records again, and the channels commit a new proof at their
/// next upkeep.
package final class CredentialWatch: @unchecked Sendable {
  /// An ignored file is read again after so many polls, as the cause may have been a lack of descriptors.
  private static let pollsOfRetry: Int = 30

  private let current: CurrentCredential
  private let clusters: Clusters
  private let onRenewal: @Sendable () -> Void
  private let waiters = Waiters<Result<AgentCredential, AgentError>>()
  /// The settings as the last credential has filled them in.
  private var settings: AgentSettings
  private var warnings: ExpiryWarnings
  private var stamp: String?
  /// The polls since `stamp` last changed.
  private var quietPolls: Int = 0
  /// The logged reason for ignoring the file; nil: there is none.
  private var problem: String?

  private var loop: any HostLoop { clusters.home.loop }
  private var monitor: ConnectionMonitor { clusters.home.monitor }

  /// Runs until the loop closes. Warnings that are due are logged before this returns. nil: the agent has no credential.
  /// `onRenewal` runs on the loop.
  package init?(
    _ settings: AgentSettings, _ clusters: Clusters, onRenewal: @escaping @Sendable () -> Void
  ) {
    guard let current = settings.current else { return nil }
    self.current = current
    self.settings = settings
    self.clusters = clusters
    self.onRenewal = onRenewal
    warnings = ExpiryWarnings(current.value)
    if let text = settings.plaintextWarning { monitor.warn(text) }
    if let text = warnings.next(at: ProcessFacts.unixSeconds) { monitor.warn(text) }
    loop.post { [self] in
      // The old key may be revoked a moment after the file has got its successor.
      clusters.home.api.keeper.findRenewal = { [self] in noteStamp() && (try? adoptFile()) == true }
      clusters.home.whenClosed(waiters.removeAll)
      schedulePoll()
    }
  }

  /// Gives the credential in use, as soon as that has another fingerprint.
  package func credential(
    after fingerprint: String?, _ done: @escaping ResultCallback<AgentCredential>
  ) -> Cancellation {
    if fingerprint == current.value.certificate.fingerprint { return waiters.add(done) }
    return loop.soon { [current] in done(.success(current.value)) }
  }

  private func schedulePoll() {
    let pause: Interval = current.value.file == nil ? warnings.pause : AgentLimits.idleTick
    _ = loop.schedule(after: loop.now.monotonic, onGridOf: pause) { [self] in
      if current.value.file != nil { poll() }
      if let text = warnings.next(at: loop.now.wallSeconds) { monitor.warn(text) }
      schedulePoll()
    }
  }

  /// Returns whether the file has changed.
  private func noteStamp() -> Bool {
    let found: String? = current.value.file.flatMap { ProcessFacts.stamp(ofFile: $0) }
    if exchange(&stamp, with: found) == found { return false }
    quietPolls = 0
    return true
  }

  /// A changed file is read twice: two writes may get the same stamp, and a file that is being written deserves no warning.
  private func poll() {
    if !noteStamp() { quietPolls += 1 }
    guard quietPolls <= 1 || problem != nil && quietPolls % Self.pollsOfRetry == 0 else { return }
    do throws(AgentError) {
      _ = try adoptFile()
      problem = nil
    } catch {
      guard quietPolls > 0, exchange(&problem, with: error.text) != error.text else { return }
      monitor.warn(
        "the agent keeps its credential, and ignores the credential's file: \(error.text)")
    }
  }

  /// Returns false if the file has the credential in use.
  private func adoptFile() throws(AgentError) -> Bool {
    let before: AgentCredential = current.value
    guard let renewed = try before.renewal(for: settings.identity, at: loop.now.wallSeconds) else {
      return false
    }
    var next: AgentSettings = settings
    try next.adopt(renewed)
    try next.checkApiKey()
    try clusters.renew(next.forAccess(on: loop))
    settings = next
    current.replace(with: renewed)
    warnings = ExpiryWarnings(renewed)
    let text =
      "the agent uses its renewed credential, which expires at \(renewed.certificate.expiryText)"
    settings.log?(AgentEvent(level: .info, text: text))
    if renewed.terms.importedSecret != before.terms.importedSecret {
      monitor.warn(
        "the renewed credential changes the imported skill secret, which applies when the agent restarts"
      )
    }
    onRenewal()
    waiters.resume(with: .success(renewed))
    return true
  }
}

extension AgentError {
  package static let noCredential = AgentError(.runtime, "not_found", "the agent has no credential")
}

extension AgentCredential {
  /// Returns the successor in this credential's file; nil: there is no file to watch, or it has this credential.
  /// - Throws: why the agent of this name cannot use the file.
  func renewal(for identity: String, at unixSeconds: Int64) throws(AgentError) -> AgentCredential? {
    guard let file else { return nil }
    // Opening a pipe would block.
    guard ProcessFacts.stamp(ofFile: file) != nil else {
      throw .unusableCredential("\(file) is missing, or is no regular file")
    }
    var found: AgentCredential = try Self.read(file: file)
    found.file = file
    if found.text == text { return nil }
    guard let objection = objection(to: found, for: identity, at: unixSeconds) else { return found }
    throw .unusableCredential("the credential in \(file) \(objection)")
  }

  private func objection(to other: AgentCredential, for identity: String, at unixSeconds: Int64)
    -> String?
  {
    let found: AgentCertificate = other.certificate
    if found.tenant != certificate.tenant {
      return "belongs to the tenant \(found.tenant), not \(certificate.tenant)"
    }
    if found.rootFingerprint != certificate.rootFingerprint {
      return "is from another root, \(found.rootFingerprint)"
    }
    if !found.agent.matches(identity) { return "is for the agent \(found.agent), not \(identity)" }
    if found.expiresUnix < unixSeconds { return "expired at \(found.expiryText)" }
    // Any valid credential is better than an expired one.
    if found.issuedUnix < certificate.issuedUnix, unixSeconds <= certificate.expiresUnix {
      return "is older than the one in use"
    }
    return nil
  }
}
