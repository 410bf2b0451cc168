import ChannelMessages
import DataPlane
import Engine
import NodeCore
import Queue

/// The records of one shard's queues. It keeps the quota of skills, the budget of memory and the catalogue in step with them.
///
/// The first worker of a main queue takes a place in its tenant's quota. The host decides after it has read the log, so a
/// stored skill always loads. New skills are refused once the tenant has used seven eighths of its share of memory, which
/// leaves the rest for the calls of its skills.
final class QueueTable {
  enum Scope {
    case all
    /// The loaded queues, and the unloaded ones with calls or a pause.
    case surveyed
    /// The queues that had stored requests when they last fell asleep or were unloaded.
    case withRequests
  }

  /// A guest can wait at a lane that does not exist, so lanes have a bound of their own.
  private struct Share: Hashable {
    let tenant: TenantID
    let isLane: Bool

    init(of record: QueueRecord) {
      tenant = record.tenant
      isLane = record.name.lane != nil
    }
  }

  /// A record with its places in the lists.
  private static let recordBytes: Int = 192
  /// Records in one job of a walk.
  static let sliceLength: Int = 32

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private let planner: TurnPlanner
  @LoopBound private var all: SortedList<QueueRecord>
  private var surveyed = SortedList<QueueRecord>()
  private var withRequests: SortedList<QueueRecord> = SortedList()
  /// The records that are `stored`.
  private(set) var skillCount: Int = 0
  private(set) var laneCount: Int = 0
  /// The records that are `asked`. No value is 0.
  private var askedCounts: [Share: Int] = [:]

  init(on shard: Shard, planner: TurnPlanner) {
    self.shard = shard
    self.planner = planner
    _all = LoopBound(SortedList(), on: shard.loop)
  }

  subscript(name: QueueName) -> QueueRecord? {
    all.first(behind: { $0.name.isListed(before: name) }).flatMap { $0.name == name ? $0 : nil }
  }

  /// Returns the queue's record, which it adds if there is none.
  func record(of name: QueueName, log: ChannelRef) -> QueueRecord {
    if let known = self[name] { return known }
    let record = QueueRecord(name, log: log)
    all.insert(record) { $0.name.isListed(before: name) }
    update(record)
    return record
  }

  func remove(_ record: QueueRecord) {
    invariant(record.queue == nil && !record.isRemoved, "queue \(record.name) cannot be removed")
    all.removeFirst { $0.name.isListed(before: record.name) }
    record.isRemoved = true
    record.stub = nil
    setStanding(.unknown, of: record)
    update(record)
  }

  /// Follows each change of the record's `queue` or `stub`, and precedes each sleep.
  func update(_ record: QueueRecord) {
    countMemory(of: record)
    let isSurveyed: Bool =
      record.queue != nil || record.stub.map { $0.storedCalls > 0 || $0.isPaused } == true
    if exchange(&record.isSurveyed, with: isSurveyed) != isSurveyed {
      Self.place(record, in: &surveyed, isMember: isSurveyed)
    }
    let hasRequests: Bool =
      record.queue?.hasStoredRequests ?? record.stub?.hasStoredRequests ?? false
    if exchange(&record.hasRequests, with: hasRequests) != hasRequests {
      Self.place(record, in: &withRequests, isMember: hasRequests)
    }
  }

  private static func place(
    _ record: QueueRecord, in list: inout SortedList<QueueRecord>, isMember: Bool
  ) {
    if isMember {
      list.insert(record) { $0.name.isListed(before: record.name) }
    } else {
      list.removeFirst { $0.name.isListed(before: record.name) }
    }
  }

  /// Visits the records in slices, from the first name for which `isBefore` is false, while `visit` returns true.
  func walk(
    _ scope: Scope, behind isBefore: @escaping (QueueName) -> Bool = { _ in false },
    visit: @escaping (QueueRecord) -> Bool, done: @escaping () -> Void
  ) {
    planner.add(.routine) { [unowned self] in
      let slice: [QueueRecord] =
        (scope == .all ? all : scope == .surveyed ? surveyed : withRequests).next(Self.sliceLength)
      {
        isBefore($0.name)
      }
      guard let last = slice.last?.name, slice.allSatisfy({ $0.isRemoved || visit($0) }) else {
        return done()
      }
      walk(scope, behind: { !last.isListed(before: $0) }, visit: visit, done: done)
    }
  }

  // MARK: quotas

  /// Admits a client of the tenant to a queue that does not exist. Throws `quota_exceeded` and `overloaded`.
  func admit(toNew record: QueueRecord, isWorker: Bool) throws(Fault) {
    let name: QueueName = record.name
    let creates: Bool = isWorker && name.lane == nil
    if record.standing == .stored || record.standing == .asked && !creates { return }
    if !shard.node.memory.admitsSkill(of: name.tenant) {
      throw name.lane == nil ? .overMemoryShare(name.tenant) : .noLane(name)
    }
    if creates {
      try shard.skillQuota.admitSkill(of: name.tenant)
    } else if askedCounts[Share(of: record)] ?? 0 >= Limits.queuesOfTenant {
      if name.lane != nil { throw .noLane(name) }
      throw Fault(
        .quotaExceeded,
        "callers wait for too many skills of tenant \(name.tenant) that no worker has served")
    }
    setStanding(creates ? .stored : .asked, of: record)
  }

  func setStanding(_ standing: QueueRecord.Standing, of record: QueueRecord) {
    guard standing != record.standing else { return }
    count(record, by: -1)
    record.standing = standing
    count(record, by: 1)
  }

  private func count(_ record: QueueRecord, by change: Int) {
    switch record.standing {
    case .unknown: break
    case .asked:
      let count: Int = askedCounts[Share(of: record), default: 0] + change
      askedCounts[Share(of: record)] = count > 0 ? count : nil
    case .stored where record.name.lane != nil: laneCount += change
    case .stored:
      skillCount += change
      shard.skillQuota.add(change, to: record.name.tenant)
    }
  }

  /// Tells the node's budget of a change that is larger than `tolerance`.
  func countMemory(of record: QueueRecord, tolerance: Int = 0) {
    let held: Int = max(record.queue?.memoryBytes ?? 0, record.stub?.reservedBytes ?? 0)
    let growth: Int = (record.isRemoved ? 0 : Self.recordBytes + held) - record.countedBytes
    guard abs(growth) > tolerance else { return }
    record.countedBytes += growth
    shard.node.memory.add(growth, to: .queues, of: record.name.tenant)
  }

  // MARK: the catalogue

  func report(_ report: SkillReport, of record: QueueRecord) {
    switch report {
    case .listed(let entry, let schemas):
      record.isListed = true
      shard.skillSink?.receive(.listed(record.name, entry, schemas))
    case .unlisted:
      record.isListed = false
      shard.skillSink?.receive(.gone(record.name))
    }
  }

  /// Ends this node's claim of a listed skill. Unless `isGone`, the skill stays listed until its next load decides.
  func withdraw(_ record: QueueRecord, isGone: Bool) {
    guard exchange(&record.isListed, with: false) else { return }
    shard.skillSink?.receive(isGone ? .gone(record.name) : .released(record.name))
  }
}
