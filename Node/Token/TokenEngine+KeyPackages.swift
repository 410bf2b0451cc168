internal import Base
internal import Codec

// The directory of key packages. Each is given to one taker: it is written as used before the answer leaves, and all
// changes of a tenant are made one after the other by the node that owns it.

extension TokenEngine {
  func addKeyPackages(
    _ did: String, _ messages: [[UInt8]], lastResort: [UInt8]?, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let account = try subject(nil, caller)
    var state = try agent(did, account, isOwn: true)
    let tenant = account.record.id
    let id = state.record.id
    guard !messages.isEmpty || lastResort != nil else {
      throw Fault(.badRequest, "`key_packages` and `last_resort` are missing: name one at least")
    }
    try requireQuota(caller, at: now)
    var change = Change(mutations: [])
    var refused: [KeyPackageRefusal] = []
    var bytes = 0
    // Expired packages make room; an upload of one would be refused.
    for old in Array(state.waiting.values) where !old.isGood(at: now.second) {
      change.mutations.append(.dropKeyPackage(tenant, agent: id, old.id))
      state.drop(old.id)
    }
    let all = messages.enumerated().map { ($0.offset as Int?, $0.element) }
    for (index, message) in all + (lastResort.map { [(nil, $0)] } ?? []) {
      do throws(Fault) {
        let package = try checked(message, isLastResort: index == nil, state, at: now)
        try requireFreeSpace(bytes + package.bytes, account)
        bytes += package.bytes
        if package.state == .lastResort, let old = state.lastResorts[package.suite] {
          change.mutations.append(.putKeyPackage(tenant, agent: id, old.asUsed))
          state.put(old.asUsed)
        }
        change.mutations.append(.putKeyPackage(tenant, agent: id, package))
        state.put(package)
      } catch {
        refused.append(KeyPackageRefusal(index: index, fault: error))
      }
    }
    let stored = all.count + (lastResort == nil ? 0 : 1) - refused.count
    let reply = TokenReply.keyPackagesAdded(
      stored, refused: refused, state.stock(at: now.second))
    if stored == 0 { return .answer(reply) }
    change.mutations += forgetting(state, tenant)
    change.reply = reply
    change.effects.append(caller.audit("key-package.add", "\(stored) of \(did)"))
    return .change(change)
  }

  /// The record of an uploaded package, or why it is refused.
  private func checked(
    _ message: [UInt8], isLastResort: Bool, _ agent: AgentState, at now: Now
  ) throws(Fault) -> KeyPackageRecord {
    guard message.count <= Limits.keyPackageBytes else {
      throw Fault(.tooLarge, "a key package has at most \(Limits.keyPackageBytes) bytes")
    }
    guard let package = MLSKeyPackage.read(message) else {
      throw Fault(.badRequest, "not an MLS 1.0 key package in standard base64 with padding")
    }
    if package.isSuiteReserved {
      throw Fault(.badRequest, "\(package.suite) is no cipher suite")
    }
    guard let identity = package.identity, isIdentity(identity, of: agent.record.did) else {
      throw Fault(
        .badRequest, "its credential is not a basic one with the agent's DID as the identity")
    }
    try checkLifetime(package, agent.record, at: now.second)
    let id = KeyPackageID(initKey: package.initKey)
    if let known = agent.package(id) {
      throw Fault(
        .conflict,
        known.state == .used
          ? "it was uploaded before, and is used: make a new one" : "it is here already")
    }
    let state: KeyPackageRecord.State =
      isLastResort || package.isLastResort ? .lastResort : .waiting
    if state == .waiting, agent.waiting.count >= Limits.keyPackagesPerAgent {
      throw Fault(.conflict, "the agent has \(Limits.keyPackagesPerAgent) key packages left")
    }
    return KeyPackageRecord(
      id: id, state: state, suite: package.suite, notBefore: package.notBefore,
      notAfter: package.notAfter, message: message)
  }

  private func checkLifetime(
    _ package: MLSKeyPackage, _ agent: AgentRecord, at second: UInt64
  ) throws(Fault) {
    let first = package.notBefore
    let last = package.notAfter
    guard first <= last, last - first <= Limits.keyPackageSeconds else {
      throw Fault(.badRequest, "its lifetime is longer than 366 days, or ends before it begins")
    }
    guard first <= second + UInt64(Limits.clusterClockSeconds) else {
      throw Fault(.badRequest, "its lifetime begins in the future: look at the agent's clock")
    }
    guard second + Limits.keyPackageLeftSeconds < last else {
      throw Fault(.badRequest, "its lifetime is over, or expires within a minute: make a new one")
    }
    guard first > agent.forgotten else {
      throw Fault(
        .conflict, "it is so old that it may have been used and forgotten: make a new one")
    }
  }

  /// skytale-sdk writes a DID as CBOR: a list of a number, the DID, and the public key.
  private func isIdentity(_ identity: [UInt8], of did: String) -> Bool {
    let text = Array(did.utf8)
    if identity == text { return true }
    guard identity.count > 2, identity[0] == 0x83, identity[1] < 24 else { return false }
    let head: [UInt8] =
      switch text.count {
      case ..<24: [0x60 | UInt8(text.count)]
      case ..<256: [0x78, UInt8(text.count)]
      default: [0x79, UInt8(text.count >> 8), UInt8(truncatingIfNeeded: text.count)]
      }
    return identity[2...].starts(with: head + text)
  }

  /// Forgets the oldest eighth of the used packages when there are too many. Packages that are as old are refused from
  /// then on.
  private func forgetting(_ state: AgentState, _ tenant: TenantID) -> [Mutation] {
    if state.used.count < Limits.usedKeyPackages { return [] }
    var agent = state.record
    let retained = Limits.usedKeyPackages / 8 * 7
    let oldest = state.used.values.sorted { ($0.notBefore, $0.id) < ($1.notBefore, $1.id) }
      .dropLast(retained)
    agent.forgotten = max(agent.forgotten, oldest.last!.notBefore)
    return oldest.map { .dropKeyPackage(tenant, agent: agent.id, $0.id) }
      + [.putAgent(tenant, agent)]
  }

  mutating func takeKeyPackage(
    _ org: String?, _ did: String, _ suite: UInt16?, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let (account, isOwn) = try directory(org, caller)
    let state = try agent(did, account, isOwn: isOwn)
    let tenant = account.record.id
    let id = state.record.id
    let second = now.second
    guard let package = state.next(suite, at: second) else {
      let wanted = suite.map { " of cipher suite \($0)" } ?? ""
      throw Fault(.notFound, "the agent has no key package\(wanted) left: it has to upload some")
    }
    if let taker = caller.principal?.tenant, !countTake(tenant, id, by: taker, at: now) {
      throw Fault(.rateLimited, "more key packages of this agent than one tenant may take")
    }
    let isLastResort = package.state == .lastResort
    var stock = state.stock(at: second)
    if !isLastResort { stock.available -= 1 }
    let reply = TokenReply.keyPackage(
      KeyPackageView(
        did: did, org: account.record.org, suite: package.suite, message: package.message,
        isLastResort: isLastResort,
        expires: Instant(nanoseconds: Int64(clamping: package.notAfter) &* 1_000_000_000),
        stock: isOwn ? stock : nil))
    let auditEffect = caller.audit(
      "key-package.take",
      "\(did) of \(account.record.org)\(isLastResort ? ", the last resort" : "")")
    if isLastResort { return .answer(reply, effects: [auditEffect]) }
    return .change(
      Change(
        mutations: forgetting(state, tenant)
          + [.putKeyPackage(tenant, agent: id, package.asUsed)], reply: reply,
        effects: [auditEffect]))
  }

  /// Counts a take; false when the tenant takes too many.
  private mutating func countTake(
    _ tenant: TenantID, _ agent: RecordID, by taker: TenantID, at now: Now
  ) -> Bool {
    var takers = accounts[tenant]!.agents[agent]!.takers
    if takers.count >= Limits.keyPackageTakers, takers[taker] == nil { takers = [:] }
    let isFew =
      taker == tenant
      ? takers[taker, default: RateBucket()].take(
        at: now.monotonic, perSecond: Limits.keyPackageClaimsPerSecond,
        burst: Limits.keyPackageClaimBurst)
      : takers[taker, default: RateBucket()].take(
        at: now.monotonic, every: Limits.strangerTakeSeconds * 1_000_000_000,
        burst: Limits.strangerClaimBurst)
    accounts[tenant]!.agents[agent]!.takers = takers
    return isFew
  }

  /// For an agent that has lost the keys of its packages.
  func endKeyPackages(
    _ did: String, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let account = try subject(nil, caller)
    let state = try agent(did, account, isOwn: true)
    let reply = TokenReply.keyPackages(KeyPackageStock(available: 0, hasLastResort: false))
    let mutations = withdrawal(state, account.record.id)
    if mutations.isEmpty { return .answer(reply) }
    return .change(
      Change(
        mutations: mutations, reply: reply, effects: [caller.audit("key-package.end", did)]))
  }

  /// Packages that nobody got are forgotten; last resorts may have been given out.
  func withdrawal(_ state: AgentState, _ tenant: TenantID) -> [Mutation] {
    let agent = state.record.id
    return state.waiting.keys.sorted().map { .dropKeyPackage(tenant, agent: agent, $0) }
      + state.lastResorts.values.sorted { $0.id < $1.id }
      .map { .putKeyPackage(tenant, agent: agent, $0.asUsed) }
  }
}
