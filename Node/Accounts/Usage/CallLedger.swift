import AdminMessages
import DataPlane
import Digest
import NodeCore
import Queue
import Token

/// One node's totals of the day's finished calls, as rows for the skill's account and for the caller's.
///
/// Callers and workers choose names freely. So beyond a number of totals, new names are counted under `*`: first the agents,
/// then the skills and a peer's tenants. The bound is for each pair of accounts, so one partner cannot blur another's rows.
struct CallLedger {
  private struct Pair: Hashable {
    let host: TenantID
    let caller: TenantID
  }

  private struct Total {
    let pair: Pair
    /// The end of its rows' keys: the digest of the names, and the writer.
    let suffix: [UInt8]
    var sum: CallTally.Sum = CallTally.Sum()
  }

  static let namedTotalsOfPair: Int = 1_000
  /// This many totals take about 30 MiB. The ledger then starts again, with new writers.
  private static let mostTotals: Int = 50_000

  private var totals: [CallTally.Key: Total] = [:]
  private var counts: [Pair: Int] = [:]
  private var day: UInt32 = 0
  /// Each total has its own writer, so one that is forgotten and begun again adds to its stored rows.
  private var lastWriter: UInt64

  /// `firstWriter`: random.
  init(firstWriter: UInt64) { lastWriter = firstWriter }

  /// Returns the rows that have changed.
  mutating func add(_ entries: [CallTally.Entry], today: UInt32) -> [Row] {
    if exchange(&day, with: today) != today { counts = [:] }
    if counts.isEmpty || totals.count >= Self.mostTotals { totals = [:] }
    var changed: [CallTally.Key] = []
    var seen: Set<CallTally.Key> = []
    for entry in entries {
      let key: CallTally.Key = place(entry.key)
      totals[key]?.sum += entry.sum
      if seen.insert(key).inserted { changed.append(key) }
    }
    return changed.flatMap { rows(of: $0) }
  }

  mutating func forget(_ account: TenantID) {
    totals = totals.filter { $0.value.pair.host != account && $0.value.pair.caller != account }
  }

  /// Returns the key of the total that counts these names, and creates that total if necessary.
  private mutating func place(_ exact: CallTally.Key) -> CallTally.Key {
    if totals[exact] != nil { return exact }
    let account: String = accountName(of: exact.callerTenant)
    let pair: Pair = Pair(host: TenantID(org: exact.host), caller: TenantID(org: account))
    let count: Int = counts[pair] ?? 0
    var key: CallTally.Key = exact
    if count >= Self.namedTotalsOfPair { key.callerAgent = "*" }
    if count >= 2 * Self.namedTotalsOfPair, totals[key] == nil {
      key.skill = "*"
      if account != key.callerTenant { key.callerTenant = "*" + account }
    }
    if totals[key] != nil { return key }
    counts[pair] = count + 1
    lastWriter &+= 1
    let names: [UInt8] = wireBytes(key.host, key.skill, key.callerTenant, key.callerAgent.text)
    let digest: [UInt8] = Array(sha256(names).prefix(CallUsageRow.digestBytes))
    totals[key] = Total(pair: pair, suffix: digest + bigEndianBytes(lastWriter))
    return key
  }

  private func rows(of key: CallTally.Key) -> [Row] {
    guard let total = totals[key] else { return [] }
    let value: [UInt8] = AdminCallUsage(
      day: key.day, skill: "\(key.host)/\(key.skill)", callerTenant: key.callerTenant,
      callerAgent: key.callerAgent.text, outcomes: total.sum.outcomes.message,
      requestBytes: total.sum.requestBytes, resultBytes: total.sum.resultBytes,
      handlerUs: total.sum.handlerMicroseconds
    ).encoded()
    let pair: Pair = total.pair
    let accounts: [TenantID] = pair.host == pair.caller ? [pair.host] : [pair.host, pair.caller]
    return accounts.map {
      Row(key: CallUsageRow.prefix(of: $0, day: key.day) + total.suffix, value: value)
    }
  }
}
