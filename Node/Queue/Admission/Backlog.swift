import CallRules
import ChannelMessages

/// The calls that `max_waiting` counts, in memory and in pages.
struct Backlog {
  /// The skill's own.
  let tenant: String
  let table: CallTable
  let scheduler: Scheduler
  let lines: Lines

  /// The waiting calls that count against a new call. `caller` nil: those of all tenants count.
  ///
  /// The skill's own tenant counts only its own calls, so that other tenants cannot lock it out. Calls that wait behind their
  /// group's question or delay count only in that group.
  func count(against request: Submission, of caller: QueueClient?) -> Int {
    let isOwn: Bool = caller?.tenant == tenant
    let group: UInt64 = request.isGrouped ? request.affinity : 0
    let ofOtherGroups: Int = lines.pagedCount { affinity, guest in
      affinity != group && scheduler.groups.isHeld(group: affinity)
        && (isOwn ? guest == tenant : !isHeld(guest))
    }
    let ofOwnGroup: Int =
      scheduler.groups.isHeld(group: group)
      ? scheduler.groups.members(of: group).count { $0.dormancy == .group } : 0
    return (isOwn ? ownCount : wholeCount) - ofOtherGroups + ofOwnGroup
  }

  private var wholeCount: Int {
    let pagedDormant = lines.pagedWaiting.reduce(0) {
      $0 + (isHeld($1.key) ? $1.value.all : $1.value.delayed)
    }
    return table.count(.waiting) + table.count(.uploading) - scheduler.dormant.count - pagedDormant
  }

  /// A suspension shows in the tenant's calls in memory.
  private func isHeld(_ guest: String) -> Bool {
    guest != tenant
      && (scheduler.dormant.forbidden[guest] != nil || scheduler.rights.isClosed(to: guest))
  }

  private var ownCount: Int {
    let running: Int = table.count(.leased) - table.guestLeases
    let dormant: Int = scheduler.dormant.ownCount + (lines.pagedWaiting[tenant]?.delayed ?? 0)
    return (table.sums.usage[tenant]?.openCalls ?? 0) - running - dormant
  }
}
