public import Base

// The host erases a deleted tenant's channels in passes; the engine decides what follows from each.
extension TokenEngine {
  /// The actor of changes that a restored node makes again. Its deletions erase nothing: the channels of that name may be a
  /// later tenant's by now.
  public static let restorer = Caller.restorer.actor

  /// The deleted tenants whose channels the host is to erase.
  public var pendingErasures: [TenantID] { accounts.erasing.sorted() }

  /// nil: no erasure of this tenant is pending. The host acts on it once a quorum of replicas has the row.
  public func pendingErasure(of tenant: TenantID) -> (org: String, cutoff: Instant)? {
    guard let record = accounts[tenant]?.record, case .pending(let cutoff) = record.erasure else {
      return nil
    }
    return (record.org, cutoff)
  }

  public func isDeleted(_ tenant: TenantID) -> Bool { accounts[tenant]?.record.state == .deleted }

  /// Progress of an erasure, for operators; not persisted.
  public mutating func receiveErased(channels: Int, of tenant: TenantID) {
    accounts[tenant]?.erasing.channels += channels
  }

  /// The view of a deleted tenant; nil: there is none.
  public func deleted(_ tenant: TenantID, at now: Now) -> TenantView? {
    accounts[tenant].flatMap { $0.record.state == .deleted ? view($0, at: now) : nil }
  }

  /// Ends the erasure, or moves its cutoff. No mutations: another pass follows.
  ///
  /// Another pass follows if the nodes' maps differed, a clock has not passed the cutoff, or channels up to the cutoff were
  /// found. Newer channels move the cutoff only while the deletion `isFirstHand`, and are otherwise `retained`. A pass that
  /// finds nothing frees the name.
  mutating func judge(_ pass: ErasurePass, of tenant: TenantID) -> Change {
    var change = Change(mutations: [])
    guard var record = accounts[tenant]?.record, record.erasure == .pending(cutoff: pass.cutoff),
      pass.isConclusive
    else { return change }
    accounts[tenant]!.erasing.passes += 1
    let progress = accounts[tenant]!.erasing
    let mayRepeat = progress.passes < ErasurePass.most
    if let newest = pass.newest, progress.isFirstHand, mayRepeat {
      record.setErasure(
        .pending(cutoff: max(newest, pass.cutoff) + Erasure.margin), deleted: record.deleted)
      change.mutations = [.putTenant(record)]
    } else if pass.found == 0 || !mayRepeat {
      let isDone = pass.newest == nil
      record.setErasure(isDone ? .done : .retained, deleted: record.deleted)
      change.mutations = [.clearUsage(tenant), .putTenant(record)]
      let action = isDone ? "tenant.erase" : "tenant.erase_partly"
      change.effects = [.audit(action: action, actor: "node", subject: record.org)]
    }
    return change
  }

  /// Refuses the name of a deleted tenant whose channels a new one could read.
  func requireErased(_ old: TenantRecord, keepsChannels: Bool) throws(Fault) {
    switch old.erasure {
    case .pending:
      throw Fault(.conflict, "the channels of a deleted tenant of this name are still being erased")
    case .retained where !keepsChannels:
      throw Fault(
        .conflict,
        "a deleted tenant of this name may have left channels: `posthouse tenant delete \(old.org)` erases them, "
          + "`posthouse tenant create \(old.org) --keep-channels` gives them to the new tenant")
    case .retained, .done, nil: break
    }
  }
}

/// The part of an erasure that is not persisted.
struct ErasureProgress {
  /// The deletion was decided in this run, and the slot has not left since: there is no later tenant, so the cutoff may move.
  var isFirstHand = false
  var channels = 0
  /// Conclusive passes.
  var passes = 0
}

extension TokenRows {
  /// Deletes a tenant's usage rows, of all days and writers.
  public static func deleteUsage(of tenant: TenantID, into set: inout WriteSet) {
    let first = [UsageRow.kind] + bigEndianBytes(tenant.value)
    set.deleteRange(.tokens, from: first, to: first + [UInt8](repeating: 0xff, count: 13))
  }
}
