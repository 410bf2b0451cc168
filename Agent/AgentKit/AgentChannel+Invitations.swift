internal import Base
internal import BaseCrypto
internal import MLS

// Lets the holders of invitations in.
extension AgentChannel {
  /// A token that lets others ask to join, `uses` times within so many `seconds`; this agent lets them in while it runs.
  /// - Throws: `unreachable` when no token API answers, and what it refuses.
  public func invite(
    uses: Int = 1, seconds: Int = 3_600, timeout: Duration? = nil
  ) async throws(AgentError) -> String {
    try await link.bounded(timeout, "inviting") { () async throws(AgentError) in
      try await self.inviteNow(uses, seconds)
    }
  }

  private func inviteNow(_ uses: Int, _ seconds: Int) async throws(AgentError) -> String {
    _ = try await change(.announce)
    let token = try await link.api.invite(name, uses: uses, seconds: seconds).token
    try check()
    try engine.becomeOwner()
    run(.admitting) { await $0.admit() }
    return token
  }

  /// Adds the owner of this key package, which must have the key of the `peer`; returns the Welcome.
  func admit(_ keyPackage: [UInt8], of peer: String) async throws(AgentError) -> [UInt8] {
    guard let package = (try? MLSMessage(decoding: keyPackage))?.keyPackage,
      PeerName.make(package.leaf.signatureKey) == peer
    else { throw AgentError(.mls, "mls", "the key package is not that of \(peer)") }
    return try await change(.add(package, welcomeAtRelay: false))?.welcomes.first?.welcome ?? []
  }

  /// Waits at the token API for join requests, and adds all that have come with one commit.
  func admit() async {
    // Invitations need an API key.
    guard link.api.hasKey else { return }
    await retrying("cannot admit agents to \(name)") { () throws(AgentError) in
      let requests = try await link.api.awaitJoinRequests(name).compactMap { request in
        let message = StandardBase64.decode(request.keyPackage).flatMap {
          try? MLSMessage(decoding: $0)
        }
        return message?.keyPackage.map { JoinRequest(id: request.id, package: $0) }
      }
      if !requests.isEmpty { _ = try await change(.admit(requests)) }
      return false
    }
  }

  /// Gives the token API the Welcomes of accepted commits, also those that an earlier run left.
  func deliverWelcomes() async {
    await retrying("cannot deliver a Welcome of \(name)") { () throws(AgentError) in
      guard let (requests, welcome) = try engine.store.undeliveredWelcomes().first else {
        return true
      }
      do throws(AgentError) {
        try await link.api.welcome(requests, welcome)
      } catch {
        if error.isRetriable || error.kind == .auth || Task.isCancelled { throw error }
        link.monitor.warn("the token API refuses a Welcome of \(name): \(error)")
      }
      try engine.store.noteDelivered(requests)
      return false
    }
  }

  /// Repeats the work, with a backoff after failures, until it returns true or the channel ends.
  func retrying(_ what: String, _ work: () async throws(AgentError) -> Bool) async {
    var backoff = AgentLimits.shortestRest
    var lastCode: String?
    while isRunning, !Task.isCancelled {
      do throws(AgentError) {
        if try await work() { return }
        (backoff, lastCode) = (AgentLimits.shortestRest, nil)
      } catch {
        guard isRunning else { return }
        // The monitor has a line for an outage already.
        if error.code != lastCode, error.kind != .transport {
          link.monitor.warn("\(what): \(error)")
        }
        lastCode = error.code
        try? await Task.sleep(for: backoff)
        if error.kind != .transport { backoff = min(backoff * 2, AgentLimits.longestRest) }
      }
    }
  }
}
