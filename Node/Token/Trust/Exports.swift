internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

/// The skills that tenants offer to one peer. Its decisions are for a caller that has passed `requireExporter`.
struct Exports {
  /// The records that are not revoked, by skill.
  private var records: [[UInt8]: KeyRecord] = [:]
  /// The API keys with which some of them end, by skill.
  private var makers: [[UInt8]: RecordAddress] = [:]
  /// How many of `records` each tenant has, expired ones included. No count is zero.
  private var tenantCounts: [String: Int] = [:]

  // MARK: state

  mutating func put(_ record: KeyRecord) {
    guard record.revoked == nil else { return drop(record) }
    guard let export = record.export else { return }
    if records.updateValue(record, forKey: Array(export.skill.utf8)) == nil {
      tenantCounts[export.tenant, default: 0] += 1
    }
    makers[Array(export.skill.utf8)] = RecordAddress(export.keyID)
  }

  mutating func drop(_ record: KeyRecord) {
    guard let export = record.export, self[export.skill]?.id == record.id else { return }
    records[Array(export.skill.utf8)] = nil
    makers[Array(export.skill.utf8)] = nil
    let left = tenantCounts[export.tenant, default: 0] - 1
    tenantCounts[export.tenant] = left > 0 ? left : nil
  }

  private subscript(skill: String) -> KeyRecord? { records[Array(skill.utf8)] }

  var makerKeys: Set<RecordAddress> { Set(makers.values) }

  /// The active exports that pass a test, oldest first.
  func all(at now: Now, where isIncluded: (TrustExport) -> Bool = { _ in true }) -> [TrustExport] {
    records.values.oldestFirst { $0.isActive(now.wall) && $0.export.map(isIncluded) == true }
      .compactMap { $0.export }
  }

  func hasExports(of tenant: String) -> Bool { tenantCounts[tenant] != nil }

  /// The number of active exports.
  func count(at now: Now) -> Int { records.values.count { $0.isActive(now.wall) } }

  /// The exports as the peer gets them.
  func catalog(at now: Now) -> TrustExports {
    var exports = all(at: now)
    for index in exports.indices { exports[index].keyID = "" }
    return TrustExports(exports: exports)
  }

  /// One export of `catalog`.
  func catalogEntry(of skill: String, at now: Now) -> TrustExport? {
    guard let record = self[skill], record.isActive(now.wall) else { return nil }
    var export = record.export
    export?.keyID = ""
    return export
  }

  /// `tenant`: its name at the peer.
  func admits(_ tenant: String, to skill: String, at now: Now) -> Bool {
    guard let record = self[skill], record.isActive(now.wall) else { return false }
    return record.export?.admits(tenant) == true
  }

  /// The active records of a tenant's exports that were made before a time.
  func records(of tenant: TenantID, before: Instant, at now: Now) -> [KeyRecord] {
    records.values.oldestFirst { record in
      record.isActive(now.wall) && record.created < before
        && record.export.map { TenantID(org: $0.tenant) } == tenant
    }
  }

  /// Whether the limits allow a tenant one more export. Expired records do not count, and are looked for only at a limit.
  func hasSpace(for tenant: String, at now: Now) -> Bool {
    var total = records.count
    var own = tenantCounts[tenant, default: 0]
    var fits: Bool { total < TrustLimits.exports && own < TrustLimits.exportsOfTenant }
    if fits { return true }
    for record in records.values where !record.isActive(now.wall) {
      total -= 1
      if record.export?.tenant == tenant { own -= 1 }
    }
    return fits
  }

  // MARK: decisions

  /// Replaces an earlier export of the skill to that peer. It gets a new record, so that a restore does not undo the change.
  func add(
    _ asked: TrustExport, in account: Account, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault)
    -> Decision
  {
    // A worker opens a stream.
    if caller.binding != nil { try caller.require(.channels, to: "serve the skill") }
    var export = TrustExport(
      skill: asked.skill, peer: asked.peer, callers: asked.callers, description: asked.description,
      tags: asked.tags)
    let old = self[export.skill]
    export.namedUnixNs = old?.export?.namedUnixNs ?? []
    // Repeating a lasting export does not shorten its life.
    if old?.export != export, let maker = caller.principal,
      caller.endsItsExports
    {
      export.keyID = RecordAddress(tenant: maker.tenant, record: maker.key).description
    }
    let answer = TrustAnswer.Kind.exports(TrustExports(exports: [export]))
    if old?.export == export { return .trust(answer) }
    var change = Change(answer)
    if let old {
      let mayNarrow: Bool = old.isActive(now.wall) && old.export?.callers != export.callers
      change.revoke(mayNarrow ? old.withdrawn : old, of: account.record.id, at: now)
    }
    if old?.isActive(now.wall) != true, !hasSpace(for: export.tenant, at: now) {
      throw Fault(
        .conflict,
        "a peer gets at most \(TrustLimits.exports) exports, \(TrustLimits.exportsOfTenant) of each tenant"
      )
    }
    // Exports have their own bound, so that guests cannot crowd them out.
    change.mutations += (try? account.spaceForKey(at: now)) ?? []
    // A name that is carried over still means the tenant that had it then.
    export.namedUnixNs = export.callers.map { (old?.since(naming: $0) ?? now.wall).nanoseconds }
    var record = KeyRecord(RecordID(entropy, at: 0), .export(export), at: now)
    record.expires = caller.terms?.expires
    change.mutations.append(.putKey(account.record.id, record))
    let callers = export.callers.isEmpty ? "all tenants" : export.callers.joined(separator: ",")
    change.effects.append(
      caller.audit(
        "skill.export", "\(export.skill) to \(callers) of \(export.peer)", from: old, to: record))
    return .change(change)
  }

  func remove(_ export: TrustExport, in account: Account, _ caller: Caller, at now: Now)
    throws(Fault) -> Decision
  {
    guard let record = self[export.skill], let old = record.export else {
      throw Fault(.notFound, "\(export.skill) is not exported to \(export.peer)")
    }
    var change = Change(.exports(TrustExports(exports: [old])))
    change.revoke(record.withdrawn, of: account.record.id, at: now)
    change.effects.append(caller.audit("skill.unexport", "\(export.skill) from \(export.peer)"))
    return .change(change)
  }

  /// Revokes the exports of keys that have ended. Also expired ones, which version 0.2.0 would let a guest call.
  func revoke(madeBy ended: Set<RecordAddress>, in peer: TenantID, at now: Now) -> Change {
    let orphans = makers.compactMap { ended.contains($0.value) ? records[$0.key] : nil }
    var change = Change(mutations: [])
    for record in orphans.sorted(by: { $0.id < $1.id }) {
      guard let export = record.export else { continue }
      change.revoke(record, of: peer, at: now)
      let subject = "\(export.skill) from \(export.peer), with key \(export.keyID)"
      change.effects.append(.audit(action: "skill.unexport", actor: "node", subject: subject))
    }
    return change
  }

  /// Takes a successor's name out of the exports from before its time. Those with further callers get ids from `firstID` on.
  func withdraw(
    from successor: TrustSuccessor, in account: Account, firstID: RecordID,
    into change: inout Change, at now: Now
  ) {
    guard let name = QualifiedName(successor.tenant)?.name else { return }
    let named = records.values
      .filter { $0.since(naming: name) ?? .distantFuture < successor.cutoff }
      .active(\.export, at: now)
    for index in named.indices {
      var (record, export) = named[index]
      change.revoke(record, of: account.record.id, at: now)
      let subject = "\(export.skill) from \(successor.tenant)"
      change.effects.append(.audit(action: "skill.unexport", actor: "node", subject: subject))
      export.callers.removeAll { $0 == name }
      // An empty list would stand for all tenants.
      if export.callers.isEmpty { continue }
      export.namedUnixNs = export.callers.compactMap { record.since(naming: $0)?.nanoseconds }
      record.id = RecordID(firstID.value &+ UInt64(index))
      record.role = .export(export)
      change.mutations.append(.putKey(account.record.id, record))
    }
  }
}

extension KeyRecord {
  /// The export in the form in which its revocation bans those callers that no later export admits.
  fileprivate var withdrawn: KeyRecord {
    guard var export else { return self }
    export.isWithdrawn = true
    var record: KeyRecord = self
    record.role = .export(export)
    return record
  }

  /// Since when this export, or those that it has replaced, names a caller; nil: it does not.
  fileprivate func since(naming caller: String) -> Instant? {
    guard let export, let index = export.callers.firstIndex(of: caller) else { return nil }
    return index < export.namedUnixNs.count
      ? Instant(nanoseconds: export.namedUnixNs[index]) : created
  }
}

extension Caller {
  /// Whether its key is bound or expires, or may do so: an older node proves it without terms.
  fileprivate var endsItsExports: Bool { binding != nil || terms == nil || terms?.expires != nil }

  /// Throws unless the export is valid, and the caller may serve its skill and invite others.
  func requireExporter(of export: TrustExport) throws(Fault) {
    try require(.invites)
    // An export outlives a token, and the rule that it came by.
    if viaToken { throw Fault(.forbidden, "a JWT changes no exports: present an API key") }
    try export.check()
    guard mayExport(export) else {
      throw Fault(.forbidden, "this key may not serve \(export.skill)")
    }
    try requireSkill(toExport: export.skill)
  }

  func mayExport(_ export: TrustExport) -> Bool {
    // The export of a rule may have a pattern in place of a name.
    guard let queue = QueueName(export.skill) else {
      return isAdmin || principal?.org == export.tenant
    }
    return (isAdmin || principal?.org == queue.tenant)
      && binding?.allows(.read, queue.asChannel) ?? true
  }
}
