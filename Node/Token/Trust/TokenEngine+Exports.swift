internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

// The skills that tenants offer to peers, and those that peers offer here.
extension TokenEngine {
  /// The account of the export's peer, if the caller may serve the skill and invite others.
  private func peer(of export: TrustExport, _ caller: Caller) throws(Fault) -> Account {
    try require(.invites, caller)
    // An export outlives a token, and the rule that it came by.
    if caller.viaToken { throw Fault(.forbidden, "a JWT changes no exports: present an API key") }
    try export.check()
    guard caller.mayExport(export) else {
      throw Fault(.forbidden, "this key may not serve \(export.skill)")
    }
    return try peer(export.peer).account
  }

  /// Replaces an earlier export of the skill to that peer. It gets a new record, so that a restore does not undo the change.
  func export(_ export: TrustExport, _ caller: Caller, entropy: [UInt8], at now: Now) throws(Fault)
    -> Decision
  {
    let account = try peer(of: export, caller)
    let answer = TrustAnswer.Kind.exports(TrustExports(exports: [export]))
    var change = Change(answer)
    if let old = account.export(of: export.skill) {
      if old.export == export { return .trust(answer) }
      change.revoke(old, of: account.record.id, at: now)
    } else {
      let all = account.all(\.export, at: now)
      guard all.count < TrustLimits.exports,
        all.count(where: { $0.value.tenant == export.tenant }) < TrustLimits.exportsOfTenant
      else {
        throw Fault(
          .conflict,
          "a peer gets at most \(TrustLimits.exports) exports, \(TrustLimits.exportsOfTenant) of each tenant"
        )
      }
    }
    // Exports have their own bound, so that guests cannot crowd them out.
    change.mutations += (try? account.spaceForKey(at: now)) ?? []
    change.mutations.append(
      .putKey(account.record.id, KeyRecord(recordID(entropy, at: 0), .export(export), at: now)))
    let callers = export.callers.isEmpty ? "all tenants" : export.callers.joined(separator: ",")
    change.effects.append(
      audit("skill.export", caller, "\(export.skill) to \(callers) of \(export.peer)"))
    return .change(change)
  }

  func unexport(_ export: TrustExport, _ caller: Caller, at now: Now) throws(Fault) -> Decision {
    let account = try peer(of: export, caller)
    guard let record = account.export(of: export.skill), let old = record.export else {
      throw Fault(.notFound, "\(export.skill) is not exported to \(export.peer)")
    }
    var change = Change(.exports(TrustExports(exports: [old])))
    change.revoke(record, of: account.record.id, at: now)
    change.effects.append(audit("skill.unexport", caller, "\(export.skill) from \(export.peer)"))
    return .change(change)
  }

  /// Revokes the exports of a deleted tenant; of one that was created again, those from before.
  func revokeExports(of tenant: TenantID, before: Instant?, into change: inout Change, at now: Now)
  {
    for account in peerAccounts {
      for (key, export) in account.all(\.export, at: now)
      where TenantID(org: export.tenant) == tenant && key.created < before ?? .distantFuture {
        change.revoke(key, of: account.record.id, at: now)
      }
    }
  }

  /// `tenant` empty: all that the caller may see.
  func listExports(of tenant: String, _ caller: Caller, at now: Now) throws(Fault) -> TrustExports {
    try require(.invites, caller)
    let all = peerAccounts.flatMap { $0.all(\.export, at: now).map(\.value) }
    return TrustExports(
      exports: all.filter { caller.mayExport($0) && (tenant.isEmpty || $0.tenant == tenant) })
  }

  /// The peers' skills of this name that the caller's tenant may call.
  func listImports(of skill: String, _ caller: Caller, at now: Now) throws(Fault) -> TrustImports {
    try require(.channels, caller)
    var out = TrustImports(cluster: (try? ownCard())?.name ?? "")
    let ending = Array("/\(skill)".utf8)
    for account in peerAccounts {
      out.peers.append(String(account.record.org.dropFirst()))
      guard account.record.state == .active, let contact = account.cardRecord?.contact,
        now.wall - (contact.answeredAt ?? .zero) < .seconds(Int64(Limits.originTimeoutSeconds))
      else { continue }
      for var export in contact.catalog
      where export.skill.utf8.suffix(ending.count).elementsEqual(ending)
        && caller.principal.map({ export.admits($0.org) }) ?? true
      {
        export.callers = []
        if out.skills.count < Limits.listRows { out.skills.append(export) }
      }
    }
    return out
  }

  func mayCall(_ query: TrustCallQuery) -> Bool {
    guard let guest = QualifiedName(query.tenant) else { return false }
    return (try? peer(guest.cluster))?.account.export(of: query.skill)?.export?.admits(guest.name)
      == true
  }
}

extension Account {
  fileprivate func export(of skill: String) -> KeyRecord? {
    record(like: .export(TrustExport(skill: skill))).flatMap { $0.revoked == nil ? $0 : nil }
  }
}

extension Caller {
  fileprivate func mayExport(_ export: TrustExport) -> Bool {
    guard let queue = QueueName(export.skill) else { return false }
    return (isAdmin || principal?.org == queue.tenant)
      && binding?.allows(.read, queue.asChannel) ?? true
  }
}
