public import Base
import ChannelMessages
import Digest

/// Decides which account pays for a queue's calls, and collects the calls that have ended (docs/operating/tenants.md).
///
/// The caller's account pays: its tenant, or `@CLUSTER` for a guest. The host, which is the skill's tenant, pays only for its
/// own calls. Each piece of a request is one message, and within one tenant so is each piece of a result. A partner pays one
/// message and the bytes of its call's last result. Earlier attempts, and jobs that the host retries, count against no daily
/// quota.
///
/// A partner may store a quarter of the host's limit in one queue, and nothing new once the host stores 80% of that limit. If
/// results take the partner beyond that quarter, or beyond 0.1% once the host stores 90%, its waiting calls fail. So does a
/// running call whose result or state exceeds its request by over 4 KiB.
public struct CallMeter {
  public struct Charge: Equatable, Sendable {
    public let account: TenantID
    public var messages: UInt64
    public var bytes: UInt64
  }

  /// The facts of an open call that the entry with its end discards.
  struct LastAttempt {
    let requestBytes: Int
    let resultBytes: Int
    /// The call has failed before, and the skill's owner has retried it.
    let isRevived: Bool

    /// `lastBytes`: the size of a piece of the result that is not stored yet.
    init(of call: Call, adding lastBytes: Int = 0) {
      requestBytes = call.input.dataBytes
      resultBytes = call.output.dataBytes + lastBytes
      isRevived = call.row.failedUnixMs != 0
    }
  }

  /// Charges and finished calls are collected only for a driver that takes them.
  public var isEnabled: Bool = false
  /// The accounts that have used their daily quota.
  public var exhaustedAccounts: Set<TenantID> = []
  /// nil: the host has no limit of stored bytes. Once it is near the limit, it accepts no new calls of partners.
  public var storageLimit: (partnerShare: UInt64, isNear: Bool)?
  private let host: String
  private var charges: Fifo<Charge> = Fifo()
  /// Each call has the sequence behind its last entry.
  private var finished: Fifo<(end: UInt64, call: FinishedCall)> = Fifo()
  private var lastPayer: (tenant: String, account: TenantID) = ("", .none)

  init(host: String) { self.host = host }

  /// Charges a piece of a request. Throws `quota_exceeded` for a partner; the host's own agents are throttled at their streams.
  mutating func admit(_ piece: QueuePiece, of tenant: String, _ sums: CallSums) throws(Fault) {
    if tenant != host {
      if !exhaustedAccounts.isEmpty, exhaustedAccounts.contains(account(of: tenant)) {
        let name: String = accountName(of: tenant)
        throw Fault(
          .quotaExceeded,
          "the caller's account \(name) has used its daily quota: it starts again at 00:00 UTC, "
            + "or an operator of the skill's cluster raises it with `posthouse tenant quota \(name)`"
        )
      }
      if storageLimit?.isNear == true || exceedsStorage(tenant, adding: piece.cost, sums) {
        throw storageRefusal(of: tenant)
      }
    }
    charge(piece.data.count, to: tenant)
  }

  /// Whether a partner has more than its share of the host's limit in this queue.
  func exceedsStorage(_ tenant: String, adding bytes: Int = 0, _ sums: CallSums) -> Bool {
    guard let storageLimit, tenant != host else { return false }
    return (sums.usage[accountName(of: tenant)]?.bytes ?? 0) + bytes > storageLimit.partnerShare
  }

  func storageRefusal(of tenant: String) -> Fault {
    Fault(
      .quotaExceeded,
      "tenant \(host) has no space for this call of \(tenant): "
        + "the rest of its limit of stored bytes is reserved for its own agents")
  }

  /// The host decides the number of pieces and attempts, so a partner pays only once, in `noteEnd`.
  mutating func noteResult(_ piece: QueuePiece, for tenant: String) {
    if tenant == host { charge(piece.data.count, to: tenant) }
  }

  mutating func noteEnd(of call: Call, _ last: LastAttempt, logEnd: UInt64, at now: Now) {
    guard isEnabled, !call.row.isLastTurn, let ended = FinishedCall(call, last, at: now) else {
      return
    }
    finished.append((logEnd, ended))
    guard ended.tenant != host, last.resultBytes > 0, !last.isRevived else { return }
    charge(last.resultBytes, to: ended.tenant)
  }

  public mutating func nextCharge() -> Charge? { charges.pop() }

  /// Returns the oldest call whose end is in an entry up to this sequence.
  public mutating func nextFinished(through sequence: UInt64) -> FinishedCall? {
    guard !finished.isEmpty, finished[0].end - 1 <= sequence else { return nil }
    return finished.pop()?.call
  }

  private mutating func charge(_ bytes: Int, to tenant: String) {
    guard isEnabled else { return }
    let payer: TenantID = account(of: tenant)
    if charges.last?.account != payer {
      charges.append(Charge(account: payer, messages: 0, bytes: 0))
    }
    charges[charges.count - 1].messages += 1
    charges[charges.count - 1].bytes += UInt64(bytes)
  }

  private mutating func account(of tenant: String) -> TenantID {
    if lastPayer.tenant != tenant { lastPayer = (tenant, TenantID(org: accountName(of: tenant))) }
    return lastPayer.account
  }
}

extension PieceList {
  fileprivate var dataBytes: Int { max(cost - count * Limits.queuePieceCost, 0) }
}
