internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLS
internal import MLSCrypto

// How an agent comes into a channel: by an invitation, or by a Welcome.
extension Agent {
  /// This agent's place in a channel.
  enum Seat {
    case member(AgentChannel)
    /// The relay forbids the channel. A guest that was removed while it was down has lost its grant, and cannot read its removal.
    case barred(AgentChannel, AgentError)
    /// With the end of an earlier membership.
    case outside(AgentError?)

    var error: AgentError? {
      switch self {
      case .member: nil
      case .barred(_, let error): error
      case .outside(let error): error
      }
    }
  }

  /// Reads the log of a stored channel, which may have this agent's removal. It takes at most half of the caller's `timeout`.
  func seat(in name: String, timeout: Duration? = nil) async throws(AgentError) -> Seat {
    guard let known = try await open(name) else { return .outside(nil) }
    let limit = min(AgentLimits.seatCheck, timeout.map { $0 / 2 } ?? AgentLimits.seatCheck)
    do throws(AgentError) {
      try await within(limit, "reading") { () async throws(AgentError) in
        try await known.confirmSeat()
      }
    } catch {
      if let ending = await known.fault { return .outside(ending) }
      if error.code == "forbidden" { return .barred(known, error) }
      if Task.isCancelled { throw error }
    }
    return .member(known)
  }

  // MARK: invitations

  /// Joins with an invitation, or goes on when this agent is in already. `timeout` bounds the whole call: an admin
  /// must run to let this one in. `secret`: the second part of a verified `Invitation`.
  /// - Throws: `join_timeout` when nobody did in time; the next call goes on with the same request. `forbidden` when an admin has
  ///   refused it; `unverified_welcome`; `unverified_member` when the invitation needs a credential.
  public func join(
    _ name: String, token: String, secret: String? = nil, timeout: Duration = .seconds(60)
  ) async throws(AgentError) -> AgentChannel {
    let began = ContinuousClock.now
    let (token, inside) = try InvitationSecret.split(token: token)
    guard inside == nil || secret == nil else {
      throw AgentError(
        .runtime, "bad_request", "this token needs no secret", remedy: "pass the token alone")
    }
    var terms = JoinTerms(
      secret: inside, requiresVerified: settings.requiresVerified || inside != nil)
    if let secret {
      let parsed = try InvitationSecret.parse(secret)
      terms.secret = parsed.secret
      terms.requiresVerified = terms.requiresVerified || parsed.requiresVerified
    }
    let seat = try await seat(in: name, timeout: timeout)
    if case .member(let known) = seat { return known }
    if case .barred(let known, _) = seat { terms.stale = known }
    let left = timeout - began.duration(to: .now)
    do throws(AgentError) {
      return try await within(left, "joining") { [terms] () async throws(AgentError) in
        try await self.joinNow(name, token, terms)
      }
    } catch {
      if error.code == "timeout" {
        throw try links.link(of: name).explain(
          AgentError(
            .transport, "join_timeout", "nobody let this agent into \(name) in time",
            remedy:
              "the agent that made the invitation or another admin must be running, under another name than this one"
          ))
      }
      // The invitation of the time before says less than how that ended.
      if let ending = seat.error, error.code == "not_found" { throw ending }
      throw error
    }
  }

  /// What a joiner expects of its Welcome.
  private struct JoinTerms {
    var secret: InvitationSecret?
    var requiresVerified: Bool
    /// The Welcome must be proved also where the channel admits unverified members.
    var requiresProof = false
    /// The channel of a `Seat.barred`. It stays until a Welcome is accepted, so a failed join loses nothing.
    var stale: AgentChannel?
  }

  private func joinNow(_ given: String, _ invitation: String, _ terms: JoinTerms)
    async throws(AgentError)
    -> AgentChannel
  {
    let name = try await links.resolve(given)
    let link = try links.link(of: name)
    let home = QualifiedName(invitation)
    let token = home?.name ?? invitation
    // An invitation goes to no other cluster than its own.
    if let cluster = home?.cluster, try await links.link(to: cluster).peer != link.peer {
      throw AgentError(
        .runtime, "bad_request", "the invitation is for a channel at \(cluster)",
        remedy: "join \(QualifiedName(given)?.name ?? given)@\(cluster)")
    }
    try await awaitPolicy(for: name)
    if terms.secret?.needsCredential == true { try checkCredential(for: name) }
    // One call at a time: a second request would take the seat that the first one got.
    while !joining.insert(Array(name.utf8)).inserted {
      do { try await Task.sleep(for: .milliseconds(20)) } catch { throw .cancelled }
    }
    defer { joining.remove(Array(name.utf8)) }
    if let known = try await open(name), known !== terms.stale, await known.fault == nil {
      return known
    }
    // One key package serves all requests of this call: a relay that lets them expire collects no unspent ones.
    let package = StoredKeyPackage(
      try makePackage(group: ChannelGroup.id(link.localName(name)), secret: terms.secret))
    var request = try await askToJoin(name, token, package, terms.secret)
    while !Task.isCancelled {
      let state = try await link.api.awaitWelcome(request)
      if state.status == "expired" {
        request = try await askToJoin(name, token, package, terms.secret)
      }
      guard state.status == "completed", let text = state.welcome, !text.isEmpty else { continue }
      // The request has brought the grant back, so the earlier seat can read its messages up to its removal.
      try? await terms.stale?.confirmSeat()
      if Task.isCancelled { break }
      do throws(AgentError) {
        return try await join(name, welcome: StandardBase64.decode(text) ?? [], terms)
      } catch {
        // The next call makes a new request, and does not meet the same Welcome again.
        if [.mls, .auth].contains(error.kind) {
          try? store.write([.delete(.pending, "join " + name)])
        }
        throw error
      }
    }
    throw AgentError.cancelled
  }

  /// The agent's policy may name the root of the channel's tenant.
  func awaitPolicy(for name: String) async throws(AgentError) {
    let tenant: String = try verifier(for: name).localName(of: ChannelGroup.home(of: name))
    guard try roots.root(of: tenant) == nil else { return }
    try await skills.policies.awaitPolicy(about: [tenant], on: link.loop)
  }

  /// Fails before a use is spent of an invitation for agents with credentials.
  private func checkCredential(for name: String) throws(AgentError) {
    guard settings.credential != nil else {
      throw AgentError.unverified(name, "this invitation admits only agents with a credential")
    }
    let tenant = try verifier(for: name).localName(of: ChannelGroup.home(of: name))
    guard try roots.root(of: tenant) != nil else {
      throw AgentError(
        .auth, "unverified_welcome",
        "no Welcome to \(name) can be verified: no root is trusted for \(tenant)",
        remedy: "trust that tenant by the fingerprint of its root")
    }
  }

  /// The number of the join request: of an earlier call with the same secret that ended before it was let in, or a new one.
  private func askToJoin(
    _ name: String, _ token: String, _ package: StoredKeyPackage, _ secret: InvitationSecret?
  )
    async throws(AgentError) -> String
  {
    let row = "join " + name
    let link = try links.link(of: name)
    // The row has the request's id, then that of the secret which it proves.
    let proved = secret.map { Text.hex($0.id) } ?? ""
    if let stored = try withStore({ () throws(Fault) in try store.value(.pending, row) }) {
      let words = String(decoding: stored.readable(0..<stored.count), as: UTF8.self)
        .split(separator: " ", omittingEmptySubsequences: false).map(String.init)
      do throws(AgentError) {
        if words.dropFirst().first ?? "" == proved,
          try await link.api.joinState(words[0]).status != "expired"
        {
          return words[0]
        }
      } catch {
        if error.kind == .transport { throw error }
      }
    }
    try keep([package])
    let request = try await link.api.join(
      link.localName(name), token, package: package.message, identity: settings.identity
    ).requestId
    try withStore { () throws(Fault) in
      try store.write([.put(.pending, row, Secret(Array("\(request) \(proved)".utf8)))])
    }
    return request
  }

  // MARK: Welcomes

  /// Joins with the Welcome that came for one of this agent's key packages.
  /// - Throws: `mls` when the bytes are no Welcome, or one for somebody else or for another channel;
  ///   `unverified_welcome`.
  public func join(_ name: String, welcome bytes: [UInt8]) async throws(AgentError) -> AgentChannel
  {
    let name = try await links.resolve(name)
    try await awaitPolicy(for: name)
    // An admin that has added this agent has also restored its grant.
    if case .barred(_, let refusal) = try await seat(in: name) { throw refusal }
    return try await join(
      name, welcome: bytes, JoinTerms(requiresVerified: settings.requiresVerified))
  }

  private func join(
    _ name: String, welcome bytes: [UInt8], _ given: JoinTerms
  ) async throws(AgentError) -> AgentChannel {
    var terms = given
    if let known = try await open(name), await known.fault == nil {
      // Only the relay says that this seat is lost, so the seat gives way only to a Welcome that proves a secret.
      guard known === terms.stale else { return known }
      guard terms.secret != nil else {
        throw AgentError(
          .transport, "unavailable", "the log of \(name) does not show this agent's removal yet",
          remedy: "join again with the same invitation, or with a verified one")
      }
      terms.requiresProof = true
      if await known.protection.requiresVerified { terms.requiresVerified = true }
    }
    guard let welcome = (try? MLSMessage(decoding: bytes))?.welcome else {
      throw AgentError(.mls, "mls", "the bytes are no Welcome")
    }
    for receiver in welcome.receivers {
      let row = StoredKeyPackage.name(receiver)
      let stored = try withStore { () throws(Fault) in try store.value(.keyPackage, row) }
      guard let stored, let package = StoredKeyPackage.open(stored, signatureKey) else { continue }
      let group = try makeGroup(name, welcome, package, terms)
      // The package's keys go with the same write: nobody can use this Welcome again.
      return try await begin(
        name, group, with: [.delete(.keyPackage, row), .delete(.pending, "join " + name)],
        replacing: terms.stale)
    }
    throw AgentError(
      .mls, "mls", "the Welcome is for none of this agent's key packages",
      remedy: "make a key package, and have it added")
  }

  /// Opens a Welcome, and checks it against the terms.
  private nonisolated func makeGroup(
    _ name: String, _ welcome: Welcome, _ package: KeyPackageSecrets, _ terms: JoinTerms
  ) throws(AgentError) -> sending ChannelGroup {
    let group = try withMLS { () throws(MLSError) in
      try ChannelGroup(joining: name, welcome, package)
    }
    // Other libraries may give a group an id of their own; one of another length is no hash of a name.
    let link = try links.link(of: name)
    let id = ChannelGroup.id(link.localName(name))
    guard group.mls.id == id || group.mls.id.count != id.count else {
      throw AgentError(
        .mls, "mls", "the Welcome is for another channel than \(name)",
        remedy: "join under the name of the channel that this agent was added to")
    }
    let verifier = try verifier(for: name)
    let pins = Pins(store: store, cluster: link.peer)
    let isProved = group.receiveWelcome(
      package.package, secret: terms.secret, channelID: id, verifier: verifier
    ) {
      signer in
      let named = MemberName(tenant: signer.tenant ?? "", name: signer.name)
      let finding = try? pins.check(named, key: signer.key, pinsFirstUse: false)
      return if case .verified? = finding { true } else { false }
    }
    let standing = group.welcomeSigner.flatMap { group.membership.standings[$0.key] }
    if case .distrusted(let reason)? = standing { throw AgentError.unverifiedWelcome(name, reason) }
    guard terms.requiresVerified || terms.requiresProof else { return group }
    guard isProved else {
      let problem = settings.credential == nil ? nil : standing?.problem
      let cause = problem.map { ", and its signer is not verified: \($0)" } ?? ""
      throw AgentError.unverifiedWelcome(name, "nothing proves that it is the inviter's" + cause)
    }
    guard terms.requiresVerified else { return group }
    if let member = group.membership.distrustedMembers.first {
      throw AgentError.unverifiedWelcome(name, "its member \(member.label) is distrusted")
    }
    guard group.membership.protection.requiresVerified else {
      throw AgentError.unverifiedWelcome(name, "the channel admits unverified members")
    }
    return group
  }
}
