package import BaseCrypto
import Digest
package import Engine
import FoundationEssentials
package import Http
package import SlotStore
package import Token

/// Where a node listens; empty: it does not.
public struct NodeAddresses: Sendable {
  public var grpc = ""
  public var http = ""
  public var grpcTls = ""
  public var httpTls = ""
  public var edge = ""
  public var edgeTls = ""
  public var quic = ""
  public var registry = ""
  public var registryApi = ""
  public var federation = ""
  public var cluster = ""
  public var p2p = ""
  public var probes = ""
  public var admin = ""

  package init() {}

  /// The addresses for agents that the settings fix: a port of 0 is not known before its listener is open.
  init(plannedBy settings: NodeSettings) {
    func fixed(_ place: HostPort?) -> String { place?.port == 0 ? "" : place?.description ?? "" }
    grpc = fixed(settings.grpc)
    grpcTls = fixed(settings.grpcTls)
    http = fixed(settings.http)
    httpTls = fixed(settings.httpTls)
    edgeTls = fixed(settings.edgeTls)
    quic = fixed(settings.quic)
    registry = fixed(settings.registryAddress)
  }

  /// These addresses as clients are told them.
  package func shown(as names: NodeSettings.Public) -> NodeAddresses {
    var out = self
    out.grpc = names.address(of: .grpc, bound: grpc)
    out.http = names.address(of: .http, bound: http)
    out.grpcTls = names.address(of: .grpcTls, bound: grpcTls)
    out.httpTls = names.address(of: .httpTls, bound: httpTls)
    out.edge = names.address(bound: edge)
    out.edgeTls = names.address(bound: edgeTls)
    out.quic = names.address(of: .quic, bound: quic)
    out.registry = names.address(of: .registry, bound: registry)
    return out
  }
}

/// The shared state of a node: settings, log, loops, store, and values that any thread may read. Variables are set while
/// the node opens, before another thread reads them.
package final class NodeContext: @unchecked Sendable {
  package let settings: NodeSettings
  package let log: Log
  /// The ring has only the first `1 << slotBits` slots.
  package let slotBits: Int
  /// The time of day for all that the node stores for its users, and for every expiry outside TLS.
  package let clock: WallClock
  /// One for each shard.
  package let loops: [EventLoop]
  package let shardCount: Int
  /// Open before anything but links is served.
  package private(set) var store: Store!
  package private(set) var audit: AuditLog!
  package private(set) var signing: Guarded<SigningKeys>!
  /// nil: the node is in no cluster.
  package var quorum: (any QuorumWaiter)?
  package var repair: (any FileRepairer)?
  package let refusals: CallerRefusals
  package let startedWall = Instant(nanoseconds: Timestamp.now().nanoseconds)
  /// Where clients reach the node. A node joins its cluster before it listens, with the planned addresses and without `admin`.
  package let publicAddresses: Guarded<NodeAddresses>
  package let readiness = Readiness()
  /// nil: the data never was a backup, or only the admin socket is served.
  package let restoration = Guarded<Restoration?>(nil)
  /// The highest base behind which channels went on after the loss of a disk, here or on another
  /// node; 0: there was none.
  package let highestBase = Guarded<UInt64>(0)
  /// The bindings of tenants to regions, by loop 0's map: they decide the ids of these tenants' channels.
  package let regions = Guarded(RingRegions())
  package let rights: NodeRights = NodeRights()
  package let problems = Problems()
  package let throttle = Guarded(QuotaThrottle())
  package let dataAge = DataAge()
  package let storage = Guarded(StorageLedger())
  package let memory: NodeMemory
  package let metrics = Metrics()

  /// Threads look for work that is about to come before they sleep: not where each has to wait for the only processor.
  package static let looksBeforeSleep = processors > 1

  static let limits = ResourceLimits { path in
    readFile(path, limit: 64 << 10).map { String(decoding: $0, as: UTF8.self) }
  }
  static let processors = max(
    1, min(ProcessInfo.processInfo.activeProcessorCount, limits.processors ?? .max))

  /// Starts the loops.
  package init(settings: NodeSettings, log: Log, slotBits: Int) throws(Fault) {
    self.settings = settings
    self.log = log
    self.slotBits = slotBits
    memory = NodeMemory(limitBytes: settings.memoryBytes, isInCluster: settings.cluster != nil)
    refusals = CallerRefusals(log)
    publicAddresses = Guarded(NodeAddresses(plannedBy: settings).shown(as: settings.public))
    shardCount = settings.loopCount
    let clock = WallClock()
    if settings.cluster != nil { clock.pin(lead: clock.read().lead, isTrusted: false) }
    self.clock = clock
    do {
      loops = try (0..<shardCount).map { try EventLoop.start(index: $0, clock: clock) }
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
  }

  /// Shrinks the store's memory under a limit. The cache gets an eighth, the six segments of the log a tenth, and the memtables
  /// a tenth. `fitToMemory` lists all parts.
  package func fitToLimits(_ options: inout StoreOptions) {
    options.blockCacheBytes = settings.fitToMemory(options.blockCacheBytes, parts: 8)
    options.logSegmentBytes = settings.fitToMemory(options.logSegmentBytes, parts: 64)
    options.memtableBytes = settings.fitToMemory(options.memtableBytes, parts: 64)
    guard Self.limits != ResourceLimits() else { return }
    log.info(
      "sized for the limits of the control group",
      [
        "loops": .of(shardCount), "cache_bytes": .of(options.blockCacheBytes),
        "tail_bytes_per_loop": .of(settings.engineSettings.shardTailBytes),
      ])
  }

  /// Opens the store, the signing keys and the audit log.
  package func open(_ options: StoreOptions) throws(Fault) {
    store = try Store(path: settings.data, options: options)
    for note in store.openingNotes { log.warn("store: \(note)") }
    if signing == nil { try loadSigningKeys() }
    audit = try AuditLog(path: settings.data + "/audit.log") { sha256($0) }
  }

  /// Once.
  package func loadSigningKeys() throws(Fault) {
    signing = Guarded(
      try SigningKeys.loadOrCreate(
        path: settings.data + "/" + SigningKeys.fileName, now: startedWall))
  }

  /// False while a replica that is newer than this node's disk would make the node report a loss, as in a cluster of two.
  package let toleratesUnsyncedWrites = Guarded(true)

  /// The replicas that writes of this node wait for; nil: writes wait for none. From any thread.
  package var awaitedQuorum: (any QuorumWaiter)? { quorum?.isAwaited.value == true ? quorum : nil }

  /// False while this node and the peers that it hears are at most half of its cluster.
  package let hearsQuorum = Guarded(true)

  /// Makes a refusal of credentials temporary if the cause may be this node, so that the client tries another one.
  package func softened(_ refusal: Fault) -> Fault {
    // A node that can serve alone goes by its own keys and clock.
    guard awaitedQuorum != nil else { return refusal }
    if refusal == JWT.unknownKey, !hearsQuorum.value {
      return Fault(.unavailable, "this node is cut off, and lacks the token's signing key")
    }
    guard refusal.code.http == 401, !clock.isTrusted else { return refusal }
    return Fault(.unavailable, "this node has yet to compare its clock with another node's")
  }

  /// The transport refuses by itself what is too large or breaks its protocol: the log says it as of any other refusal.
  package var onRejected: RejectionHandler {
    let refusals = refusals
    return { what, peer, why, now in refusals.note(what, from: peer.text, why, at: now) }
  }

  /// Runs `work` and then `done` on a reader thread. Work that meets a damaged run waits for the repair and runs again.
  /// - Parameter failed: the fault of the last repair, which may have replaced the wanted run all the same.
  package func readRepairing<Found>(
    repairs: Int = 0, failed: Fault? = nil,
    _ work: @escaping @Sendable (Store) throws(Fault) -> Found,
    then done: @escaping @Sendable (Store, Result<Found, Fault>) -> Void
  ) {
    store.read { [self] store in
      let result = Result { () throws(Fault) in try work(store) }
      guard case .failure(let fault) = result, fault.code == .damaged, let repair,
        let file = Store.damagedFile(fault)
      else { return done(store, result) }
      repair.repair(file, repairs: repairs, failed: failed) { [self] in
        readRepairing(repairs: repairs + 1, failed: $0, work, then: done)
      } or: {
        done(store, .failure($0 ?? fault))
      }
    }
  }

  /// The highest base that another node knows of. Waits for the disk.
  /// - Returns: the highest that was known here.
  @discardableResult
  package func note(highest: UInt64) throws(Fault) -> UInt64 {
    let known = highestBase.value
    if highest <= known { return known }
    guard highest < Limits.maxSequence else { throw Fault(.badRequest, "base \(highest)") }
    var set = WriteSet()
    SlotLossRows.put(highest: highest, into: &set)
    try store.write(set, synced: true)
    highestBase.change { $0 = max($0, highest) }
    return known
  }

  /// Notes how much is known of revocations since the backup was taken.
  package func receiveRevocations(_ known: Restoration.Revocations) {
    guard var restoration = restoration.value, restoration.revocations != known else { return }
    restoration.revocations = known
    self.restoration.value = restoration
    do throws(Fault) {
      try restoration.keep(in: store)
    } catch {
      log.error("cannot persist the state of revocations after the restore", ["why": .of(error)])
    }
    if known != .missing { return }
    log.warn(
      "keys revoked, tenants suspended or deleted, grants withdrawn and signing keys replaced since the backup may be good "
        + "again: repeat that, and upload each tenant's last policy with posthouse policy push",
      ["since": .of(Timestamp.text(restoration.taken))])
  }
}

/// Tells when a quorum of a slot's replicas has a position of this node's log. From any thread.
package protocol QuorumWaiter: AnyObject, Sendable {
  /// Whether writes wait for their slots' watermarks at all.
  var isAwaited: Guarded<Bool> { get }
  /// Calls `done` once all of these slots have reached the position, or with a fault after the hold time.
  func confirm(_ slots: [UInt16], at position: UInt64, _ done: @escaping @Sendable (Fault?) -> Void)
  /// Has the slot's writes use this tenant's share of a slow link.
  func noteTenant(_ tenant: TenantID, of slot: UInt16)
  /// Sends a client's bytes to the slot's followers ahead of their write. Returns a token, which `done` gets once the write
  /// would commit without delay, or waiting is of no use.
  func sendAhead(
    _ data: [UInt8], to slot: UInt16, tenant: TenantID, client: UInt64,
    _ done: @escaping @Sendable (UInt64) -> Void
  ) -> UInt64
  /// Stops sending bytes that will not be written.
  func recall(_ token: UInt64)
}

/// Replaces damaged files of the store from replicas.
package protocol FileRepairer: AnyObject, Sendable {
  /// For a read that has waited for so many `repairs`, the last of which `failed`. `retry` gets the fault of this repair;
  /// `giveUp` gets the fault that replaces the read's own.
  func repair(
    _ file: String, repairs: Int, failed: Fault?, _ retry: @escaping @Sendable (Fault?) -> Void,
    or giveUp: (Fault?) -> Void)
}

extension SigningKeys {
  /// In the form the token engine and the loops verify with.
  package var set: SigningKeySet {
    var secrets: [String: [UInt8]] = [:]
    for key in verifying {
      secrets[key.kid] = unsafe key.secret.withUnsafeBytes { unsafe [UInt8]($0) }
    }
    return SigningKeySet(current: current.kid, secrets: secrets)
  }
}
