internal import Base
internal import Digest

// The agents that a tenant has registered, and the MLS key packages that wait for whoever adds them to a group. Two
// kinds of rows: an agent, and a key package, which stays as a note without bytes once it is used.

struct AgentRecord {
  var id: RecordID
  /// Of the tenant: a row that outlived its tenant says nothing of the next one of that name.
  var generation: UInt32
  var did: String
  var details: AgentDetails
  /// False: deregistered, and kept for its notes of used key packages.
  var isActive: Bool
  var created: Instant
  var updated: Instant
  /// Seconds since 1970: used key packages that were made until then may be forgotten.
  var forgotten: UInt64 = 0

  var bytes: Int {
    128 + did.utf8.count + details.name.utf8.count + details.endpoint.utf8.count
      + details.metadata.utf8.count + details.capabilities.reduce(0) { $0 + 64 + $1.utf8.count }
  }
}

/// Names a key package by its init key, which no other one has.
struct KeyPackageID: Hashable, Comparable {
  var high: UInt64
  var low: UInt64

  init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  init(initKey: [UInt8]) {
    let digest = sha256(initKey)
    self.init(
      high: UInt64(bigEndianBytes: digest[0..<8]), low: UInt64(bigEndianBytes: digest[8..<16]))
  }

  static func < (a: KeyPackageID, b: KeyPackageID) -> Bool { (a.high, a.low) < (b.high, b.low) }
}

struct KeyPackageRecord {
  enum State: UInt8 {
    /// Given to one taker, once.
    case waiting = 1
    /// Given out, replaced or withdrawn: never again.
    case used = 2
    /// Given out while no other package waits, to any number of takers.
    case lastResort = 3
  }
  var id: KeyPackageID
  var state: State
  var suite: UInt16
  /// Its lifetime, seconds since 1970.
  var notBefore: UInt64
  var notAfter: UInt64
  /// The bytes that were uploaded; empty once the package is used.
  var message: [UInt8]

  var bytes: Int { 96 + message.count }

  var asUsed: KeyPackageRecord {
    var used = self
    used.state = .used
    used.message = []
    return used
  }

  /// The package can be given out at this second.
  func isGood(at second: UInt64) -> Bool {
    !message.isEmpty && second + Limits.keyPackageLeftSeconds < notAfter
  }
}

/// An agent with its key packages.
struct AgentState {
  var record: AgentRecord
  var waiting: [KeyPackageID: KeyPackageRecord] = [:]
  var used: [KeyPackageID: KeyPackageRecord] = [:]
  /// By cipher suite.
  var lastResorts: [UInt16: KeyPackageRecord] = [:]
  /// memory: how often tenants took of its key packages.
  var takers: [TenantID: RateBucket] = [:]
  /// memory: an entry of the due queue looks after its key packages.
  var isWatched = false

  /// Every agent has the empty capability.
  func has(_ capability: String) -> Bool {
    capability.isEmpty
      || record.details.capabilities.contains { $0.utf8.elementsEqual(capability.utf8) }
  }

  func stock(at second: UInt64) -> KeyPackageStock {
    KeyPackageStock(
      available: waiting.values.count { $0.isGood(at: second) },
      hasLastResort: lastResorts.values.contains { $0.isGood(at: second) })
  }

  /// The waiting package that ends first, of this cipher suite or of any (nil); when no such package waits, a last resort.
  func next(_ suite: UInt16?, at second: UInt64) -> KeyPackageRecord? {
    func first(_ packages: some Sequence<KeyPackageRecord>) -> KeyPackageRecord? {
      packages.lazy.filter { $0.isGood(at: second) && (suite ?? $0.suite) == $0.suite }
        .min { ($0.notAfter, $0.id) < ($1.notAfter, $1.id) }
    }
    return first(waiting.values) ?? first(lastResorts.values)
  }

  func package(_ id: KeyPackageID) -> KeyPackageRecord? {
    waiting[id] ?? used[id] ?? lastResorts.values.first { $0.id == id }
  }

  mutating func put(_ package: KeyPackageRecord) {
    drop(package.id)
    switch package.state {
    case .waiting: waiting[package.id] = package
    case .used: used[package.id] = package
    case .lastResort: lastResorts[package.suite] = package
    }
  }

  mutating func drop(_ id: KeyPackageID) {
    waiting[id] = nil
    used[id] = nil
    for (suite, package) in lastResorts where package.id == id { lastResorts[suite] = nil }
  }

  var packages: [KeyPackageRecord] {
    Array(waiting.values) + Array(used.values) + Array(lastResorts.values)
  }
}

/// All agents of one tenant.
struct AgentDirectory {
  private(set) var byID: [RecordID: AgentState] = [:]
  /// By the bytes of the DID: texts that look alike are not the same.
  private var ids: [[UInt8]: RecordID] = [:]
  /// The active agents, and those of them that are public.
  private var active = AgentIndex()
  private var open = AgentIndex()
  /// Both are in order: false while rows are loaded.
  private var isSorted = true
  /// Bytes kept in memory.
  private(set) var bytes = 0

  /// Deregistered ones too.
  var count: Int { byID.count }

  subscript(_ did: String) -> AgentState? { ids[Array(did.utf8)].flatMap { byID[$0] } }

  /// Changes memory-only fields in place.
  subscript(_ id: RecordID) -> AgentState? {
    get { byID[id] }
    _modify { yield &byID[id] }
  }

  mutating func put(_ record: AgentRecord, loading: Bool) {
    let old = byID[record.id]?.record
    if old == nil {
      byID[record.id] = AgentState(record: record)
      ids[Array(record.did.utf8)] = record.id
    } else {
      byID[record.id]!.record = record
    }
    bytes += record.bytes - (old?.bytes ?? 0)
    if let old {
      if old.isActive == record.isActive, old.details.isPublic == record.details.isPublic,
        old.details.capabilities == record.details.capabilities
      {
        return
      }
      unlist(old)
    }
    guard record.isActive else { return }
    isSorted = isSorted && !loading
    active.insert(record, loading: loading)
    if record.details.isPublic { open.insert(record, loading: loading) }
  }

  private mutating func unlist(_ record: AgentRecord) {
    guard record.isActive else { return }
    sortLoaded()
    active.remove(record)
    if record.details.isPublic { open.remove(record) }
  }

  mutating func drop(_ id: RecordID) {
    guard let gone = byID.removeValue(forKey: id) else { return }
    ids[Array(gone.record.did.utf8)] = nil
    unlist(gone.record)
    bytes -= gone.record.bytes + gone.packages.reduce(0) { $0 + $1.bytes }
  }

  mutating func put(_ package: KeyPackageRecord, of agent: RecordID) {
    drop(package.id, of: agent)
    guard byID[agent] != nil else { return }
    byID[agent]!.put(package)
    bytes += package.bytes
  }

  mutating func drop(_ package: KeyPackageID, of agent: RecordID) {
    guard let old = byID[agent]?.package(package) else { return }
    byID[agent]!.drop(package)
    bytes -= old.bytes
  }

  mutating func sortLoaded() {
    if isSorted { return }
    active.sortLoaded()
    open.sortLoaded()
    isSorted = true
  }

  /// Active agents in the order of their DIDs, with this capability (empty: any), and how many there are.
  func page(
    _ capability: String, publicOnly: Bool, offset: Int, limit: Int
  ) -> (agents: [AgentState], total: Int) {
    let names = (publicOnly ? open : active)[capability]
    return (names.page(from: offset, limit: limit).compactMap { self[$0] }, names.count)
  }
}

/// DIDs of agents in order: of all, and of those with each capability.
struct AgentIndex {
  private var all = SortedNames()
  /// By the bytes of the capability.
  private var capable: [[UInt8]: SortedNames] = [:]

  /// Those with this capability; empty: all.
  subscript(_ capability: String) -> SortedNames {
    capability.isEmpty ? all : capable[Array(capability.utf8)] ?? SortedNames()
  }

  mutating func insert(_ agent: AgentRecord, loading: Bool) {
    all.add(agent.did, loading: loading)
    for capability in Self.capabilities(agent) {
      capable[capability, default: SortedNames()].add(agent.did, loading: loading)
    }
  }

  mutating func remove(_ agent: AgentRecord) {
    all.remove(agent.did)
    for capability in Self.capabilities(agent) {
      capable[capability]?.remove(agent.did)
      if capable[capability]?.count == 0 { capable[capability] = nil }
    }
  }

  mutating func sortLoaded() {
    all.sortLoaded()
    for capability in Array(capable.keys) { capable[capability]!.sortLoaded() }
  }

  /// Each once.
  private static func capabilities(_ agent: AgentRecord) -> Set<[UInt8]> {
    Set(agent.details.capabilities.map { Array($0.utf8) })
  }
}

extension SortedNames {
  fileprivate mutating func add(_ name: String, loading: Bool) {
    if loading { append(name) } else { insert(name) }
  }
}
