import Activity
import AdminMessages
import Base
import CallRules
import Rights

/// A worker's profile for operators. The records of its calls share it, so it outlasts the worker.
final class WorkerProfile {
  let id: UInt64
  private var name = ""
  private var version = ""
  private(set) var agent = ""
  private var region = ""
  private var firstSeen: Instant?
  var lastSeen = Instant.zero
  /// The last number above 0, so that a worker that takes no calls still shows its size.
  private var slots = 0
  /// A worker of revision 0 sends a handler's error like a result.
  private(set) var reportsErrors = false
  var answered: UInt64 = 0
  var errors: UInt64 = 0
  var lostLeases: UInt64 = 0

  init(id: UInt64) { self.id = id }

  /// The low 48 bits, which a worker's ids in the main queue and in the lanes have in common.
  var hexID: String {
    let common = id & (1 << 48 - 1)
    return Text.hex((0..<8).map { UInt8(truncatingIfNeeded: common >> (56 - 8 * $0)) })
  }
  private lazy var unnamedLabel: String = hexID
  var label: String { name.isEmpty ? unnamedLabel : name }

  func attach(
    _ client: QueueClient, _ open: WorkerOpening, _ features: QueueFeatures, at now: Instant
  ) {
    name = open.name.displayable(bytes: HistoryLimits.nameBytes)
    version = open.version.displayable(bytes: HistoryLimits.versionBytes)
    agent = client.party.name
    region = client.region
    reportsErrors = features.hasJobs
    firstSeen = firstSeen ?? now
  }

  func renew(slots: Int, at now: Instant) {
    lastSeen = now
    if slots > 0 { self.slots = slots }
  }

  func message(_ state: WorkerState, running: Int, lingering: Int = 0, at now: Now)
    -> AdminQueueWorker
  {
    AdminQueueWorker(
      id: hexID, name: name, version: version,
      agent: agent.displayable(bytes: Limits.queueReasonBytes), region: region,
      state: state.rawValue, slots: UInt32(clamping: slots), running: UInt32(running),
      lingering: UInt32(lingering), firstSeenUnixNs: now.unixNanoseconds(of: firstSeen ?? lastSeen),
      lastSeenUnixNs: now.unixNanoseconds(of: lastSeen), answered: answered, errors: errors,
      lostLeases: lostLeases)
  }
}

/// The workers whose streams have ended most recently.
struct DepartedWorkers {
  private var profiles: [WorkerProfile] = []

  mutating func add(_ profile: WorkerProfile) {
    if profiles.count == HistoryLimits.departedWorkers { profiles.removeFirst() }
    profiles.append(profile)
  }

  /// Removes a worker that has come back.
  mutating func take(_ id: UInt64) -> WorkerProfile? {
    profiles.firstIndex { $0.id == id }.map { profiles.remove(at: $0) }
  }

  func recent(at now: Instant) -> [WorkerProfile] {
    profiles.filter { now - $0.lastSeen < HistoryLimits.retention }
  }
}
