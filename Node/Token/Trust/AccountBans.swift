public import Base
internal import Digest
internal import Rights
internal import Trust
internal import TrustMessages

// Bans are derived from the accounts, so whichever node owns an account repairs them after a crash, a failover or a
// restore.
//
// A suspension bans the tenant or peer until it is resumed, and its stored calls wait. All other bans cancel stored calls.
// A revoked guest is banned until it is admitted. These bans last for `TrustLimits.banSeconds`: that of a deleted account,
// that of the callers of a withdrawn export, and that of the calls from before a successor tenant's creation. Only
// `unexport` and a change of `--caller` withdraw an export, so one that expires with its key bans nobody.
//
// When a right comes back, its ban is *lifted*: for as long again, it cancels only the calls from before a cutoff. An
// unloaded queue therefore reaches the same result as a loaded one.

/// A ban that an account calls for.
private struct DueBan {
  var ban: Ban
  /// The time of the command; nil: the account does not record it.
  var since: Instant?

  /// A suspension and a guest's revocation last as long as their records, which bounds their number.
  var expiresUnix: Int64 {
    guard let since, ban.cause != .revoked else { return 0 }
    return since.unixSeconds + TrustLimits.banSeconds
  }
}

extension Ban {
  fileprivate var key: RightsEntry.Key {
    .ban(Array(sha256(Array("\(cause.rawValue) \(tenant) \(skill) \(agent.text)".utf8)).prefix(16)))
  }

  fileprivate var account: TenantID { TenantID(org: accountName(of: tenant)) }

  /// The exporting tenant and the peer, which share `TrustLimits.exportBans`.
  fileprivate var exporter: String { skill.prefix { $0 != "/" } + accountName(of: tenant) }
}

extension TokenEngine {
  /// Returns the entries that make the board's bans agree with the accounts that this node serves.
  /// `only` nil: all of those accounts are compared.
  public func banChanges(
    on board: RightsBoard, only: TenantID? = nil, isServed: (TenantID) -> Bool, at now: Now
  ) -> [RightsEntry] {
    let listed: [Ban] = board.bans { (only ?? $0) == $0 && isServed($0) }
    var counts: [String: Int] = [:]
    for ban in listed where ban.cause == .unexported { counts[ban.exporter, default: 0] += 1 }
    var changes: [RightsEntry] = []
    var dueKeys: Set<RightsEntry.Key> = []
    for id in only.map({ [$0] }) ?? Array(accounts.byID.keys) {
      var dues: [DueBan] = dueBans(of: id)
      for skill in withdrawnSkills(of: id, at: now) {
        dues += skill.bans(on: board, counts: &counts)
      }
      for due in dues where isServed(id) {
        let key: RightsEntry.Key = due.ban.key
        let entry = RightsEntry(
          key, board.nextVersion(of: key, at: now.wall), .ban(due.ban), expiresUnix: due.expiresUnix
        )
        guard !entry.hasExpired(at: now.wall), dueKeys.insert(key).inserted else { continue }
        if let known = board[key], let ban = known.ban {
          if ban == due.ban, known.expiresUnix == entry.expiresUnix { continue }
          // The accounts have lost the command that gave the right back. The jobs since then were submitted rightly.
          if let since = due.since, since.unixMs <= ban.liftedUnixMs ?? .min { continue }
        }
        changes.append(entry)
      }
    }
    for ban in listed where ban.liftedUnixMs == nil && !dueKeys.contains(ban.key) {
      if let lifted = board.lifting(ban, at: now.wall) { changes.append(lifted) }
    }
    return changes
  }

  private func dueBans(of id: TenantID) -> [DueBan] {
    guard let record = accounts[id]?.record, id != .federation else { return [] }
    var due: [DueBan] = []
    if record.state == .suspended { due.append(DueBan(ban: Ban(.suspended, tenant: record.org))) }
    if let deleted = record.deleted {
      due.append(DueBan(ban: Ban(.deleted, tenant: record.org), since: deleted))
    }
    guard let peer = accounts.peers[id], let keys = accounts[id]?.keys else { return due }
    for key in keys.values {
      switch key.role {
      case .guest(let guest) where key.revoked != nil && peer.guests.isRevoked(guest):
        let ban = Ban(.revoked, tenant: guest.tenant, agent: guest.agent)
        due.append(DueBan(ban: ban, since: key.revoked))
      case .successor(let successor):
        let ban = Ban(.deleted, tenant: successor.tenant, liftedUnixMs: successor.cutoff.unixMs)
        due.append(DueBan(ban: ban, since: successor.cutoff))
      default: break
      }
    }
    return due
  }

  /// By name.
  private func withdrawnSkills(of id: TenantID, at now: Now) -> [WithdrawnSkill] {
    guard accounts.peers[id] != nil, let keys = accounts[id]?.keys.values else { return [] }
    let names = Set(keys.compactMap { $0.export?.isWithdrawn == true ? $0.export?.skill : nil })
    if names.isEmpty { return [] }
    let records = keys.filter { names.contains($0.export?.skill ?? "") }
    let bySkill = Dictionary(grouping: records) { $0.export?.skill ?? "" }
    return names.sorted().map { WithdrawnSkill(bySkill[$0] ?? [], at: now) }
  }
}

/// The bans for one skill and one peer. A tenant is banned if the last export that has admitted it was withdrawn.
private struct WithdrawnSkill {
  /// The bans that have not expired, the latest first.
  private var exact: [DueBan] = []
  /// The tenants that an export names, as `tenant@cluster`, the latest first.
  private var named: [String] = []

  /// Takes all records of the skill.
  init(_ records: [KeyRecord], at now: Now) {
    let newestFirst: [KeyRecord] = records.sorted {
      ($0.revoked ?? .distantFuture, $0.created) > ($1.revoked ?? .distantFuture, $1.created)
    }
    var seen: Set<String> = []
    for record in newestFirst {
      guard let export = record.export else { continue }
      let peer: String = "@" + export.peer
      let tenants: [String] = export.callers.filter { seen.insert($0).inserted }.map { $0 + peer }
      named += tenants
      if export.isWithdrawn, let since = record.revoked {
        let bans: [Ban] =
          export.callers.isEmpty
          ? [Self.ban(ofPeer: peer, skill: export.skill, sparing: named)]
          : tenants.map { Ban(.unexported, tenant: $0, skill: export.skill) }
        exact += bans.map { DueBan(ban: $0, since: since) }
      }
      if export.callers.isEmpty { break }
    }
    exact.removeAll { $0.expiresUnix <= now.wall.unixSeconds }
  }

  /// Returns the exact bans if the exporter has space for them. Otherwise one ban of the whole peer stands in for the new ones.
  /// `counts`: each exporter's bans, to which the new ones are added.
  func bans(on board: RightsBoard, counts: inout [String: Int]) -> [DueBan] {
    let listed: [DueBan] = exact.filter { board[$0.ban.key] != nil }
    guard var merged = exact.first, listed.count < exact.count else { return exact }
    let exporter: String = merged.ban.exporter
    let total: Int = counts[exporter, default: 0] + exact.count - listed.count
    if total <= TrustLimits.exportBans {
      counts[exporter] = total
      return exact
    }
    let banned = Set(exact.map(\.ban.tenant))
    merged.ban = Self.ban(
      ofPeer: accountName(of: merged.ban.tenant), skill: merged.ban.skill,
      sparing: named.filter { !banned.contains($0) })
    if board[merged.ban.key] == nil { counts[exporter, default: 0] += 1 }
    // The merged ban comes first, as it replaces an exact ban of the whole peer.
    return [merged] + listed
  }

  private static func ban(ofPeer peer: String, skill: String, sparing tenants: [String]) -> Ban {
    Ban(
      .unexported, tenant: peer, skill: skill,
      exempt: tenants.prefix(TrustLimits.exemptTenants).sorted())
  }
}

extension RightsBoard {
  /// The entries of the bans that are in force against a tenant or a peer.
  public func bansInForce(of account: TenantID) -> [RightsEntry] {
    bans { $0 == account }.filter { $0.liftedUnixMs == nil }.compactMap { self[$0.key] }
  }

  /// Throws `conflict` if the withdrawal of a skill that is not exported yet would require a ban beyond its exporter's share.
  /// A withdrawal is never refused, so this is what bounds the bans.
  func requireSpaceToWithdraw(_ export: TrustExport) throws(Fault) {
    let future = Ban(.unexported, tenant: "@" + export.peer, skill: export.skill)
    let own = bans { $0 == future.account }.filter {
      $0.cause == .unexported && $0.exporter == future.exporter
    }
    if own.count < TrustLimits.exportBans || own.contains(where: { $0.skill == export.skill }) {
      return
    }
    throw Fault(
      .conflict,
      "tenant \(export.tenant) has made \(TrustLimits.exportBans) withdrawals from \(export.peer) in "
        + "\(TrustLimits.banSeconds / 86_400) days: only an operator can export a further skill")
  }

  fileprivate func bans(of isAsked: (TenantID) -> Bool) -> [Ban] {
    table.bans.values.filter { $0.first.map { isAsked($0.account) } == true }.flatMap(\.self)
  }

  /// No call is stored during a ban, so any time within it separates the old calls from the new ones. The middle tolerates the
  /// most difference between the nodes' clocks. It is capped, as the right may have come back long before this node noticed.
  fileprivate func lifting(_ ban: Ban, at wall: Instant) -> RightsEntry? {
    guard let known = self[ban.key], !known.hasExpired(at: wall) else { return nil }
    let since: Int64 = Instant(nanoseconds: known.version.stamp).unixMs
    var lifted: Ban = ban
    lifted.liftedUnixMs = since + min((wall.unixMs - since) / 2, TrustLimits.clockSeconds * 1_000)
    return RightsEntry(
      known.key, nextVersion(of: known.key, at: wall),
      ban.cause == .suspended ? .removed : .ban(lifted),
      expiresUnix: wall.unixSeconds + TrustLimits.banSeconds)
  }
}

extension TokenAction {
  /// The account whose bans the action may change.
  public var bannedAccount: TenantID? {
    switch self {
    case .createTenant(let org, _), .recreateTenant(let org, _), .suspendTenant(let org),
      .resumeTenant(let org), .deleteTenant(let org):
      return TenantID(org: org)
    case .trust(let request):
      switch request {
      case .export, .unexport, .setGuest, .admitSuccessor: return request.account
      case .addPeer(let card):
        return (try? TrustCard(text: card.text)).map { TenantID(org: "@" + $0.name) }
      default: return nil
      }
    default: return nil
    }
  }
}
