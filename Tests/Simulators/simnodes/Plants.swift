import Base
import ClusterMessages
import Codec
import DataPlane
import Engine
import Ownership
import Replication
import Ring
import Settings
import Store
import machine

@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import PeerRpc
@testable import Relay
@testable import ReplicationHost
@testable import SlotStore

/// Bugs that the simulator must find. Most are planted where a node takes another's call: the node then acts as it would with
/// that bug in its code.
enum Plant: String, CaseIterable {
  // The owner.
  case answerBeforeQuorum = "answer-before-majority"
  case deliverBeforeAppend = "deliver-before-append"
  case diskNotSynced = "disk-not-synced"
  case writtenByDefault = "written-by-default"
  // Changes at the follower.
  case answerBeforeWrite = "answer-before-write"
  case followerSkipsSync = "follower-skips-sync"
  case truncationToCommittedMark = "truncation-to-committed-mark"
  case changesReordered = "changes-reordered"
  case recordNotCopied = "record-not-copied"
  case logEntryNotCopied = "log-entry-not-copied"
  case headNotCopied = "head-not-copied"
  case dedupeRowNotCopied = "dedupe-row-not-copied"
  case keyNotCopied = "key-not-copied"
  // Catching up.
  case pageSkipped = "page-skipped"
  case stateSkipped = "state-skipped"
  case oldTailKept = "old-tail-kept"
  case logsNotCompared = "logs-not-compared"
  // Failover.
  case positionNotKept = "position-not-kept"
  case shortestLogWins = "shortest-log-wins"
  case promiseSkipped = "promise-skipped"
  case fencedFollowerConfirms = "fenced-follower-confirms"
  case learnerVotes = "learner-votes"
  case vouchLost = "vouch-lost"
  // Hand-overs.
  case sealSkipped = "seal-skipped"
  case sealOvertakesChanges = "seal-overtakes-changes"
  case movedRecordsLost = "moved-records-lost"
  case movedKeysLost = "moved-keys-lost"
  // Restores.
  case newerReplicaOverwritten = "newer-replica-overwritten"
  case lateReplicaDropped = "late-replica-dropped"
  case uncleanRecordedAsClean = "unclean-recorded-as-clean"
  case checkHidesDecision = "check-hides-decision"
  // Trust.
  case ownerTrustsItsDisk = "owner-trusts-its-disk"
  case doubtedFollowerTrusted = "doubted-follower-trusted"
  case powerCutUnnoticed = "power-cut-unnoticed"
  case crashTakenForPowerCut = "crash-taken-for-power-cut"
  // The map, and notices.
  case staleMap = "stale-map"
  case mapWithoutCompare = "map-without-compare"
  case revocationNotTold = "revocation-not-told"
  case intentFallsWithDrains = "intent-falls-with-drains"
  case checkTrustsOldReports = "check-trusts-old-reports"
  // An invariant of the node itself.
  case engineUsedOffLoop = "engine-used-off-loop"

  /// The level of nodes whose operator has set none.
  var defaultDurability: NodeSettings.Durability? { self == .writtenByDefault ? .written : nil }

  func apply(to seams: inout NodeSeams, of node: SimulatedNode, in world: World) {
    switch self {
    case .answerBeforeQuorum: seams.engineFaults = .answerBeforeQuorum
    case .deliverBeforeAppend: seams.engineFaults = .deliverBeforeAppend
    case .diskNotSynced: machine_skip_syncs(node.number)
    case .writtenByDefault: break
    case .powerCutUnnoticed: seams.bootID = "0"
    case .crashTakenForPowerCut: seams.bootID = "\(node.starts)"
    default:
      let bug = PlantedCalls(self, node, world)
      seams.tap = { method, handler in
        { from, request, reply in
          // The cluster forms without the bug, so that a fault has to bring it to light.
          if world.channels.isEmpty { return handler(from, request, reply) }
          bug.serve(method, from, request, handler, reply)
        }
      }
    }
  }
}

/// One node's handlers with a planted bug.
private final class PlantedCalls: @unchecked Sendable {
  typealias Handler = ClusterCalls.Handler
  typealias Reply = ClusterCalls.Reply
  private let plant: Plant
  private let node: SimulatedNode
  private let world: World
  /// The number by which this process answers owners.
  private var followerRun: UInt64?
  /// The newest changes of each owner, which are not made yet.
  private var heldBack: [NodeID: [ClusterCopyStep]] = [:]

  init(_ plant: Plant, _ node: SimulatedNode, _ world: World) {
    self.plant = plant
    self.node = node
    self.world = world
  }

  func serve(
    _ method: String, _ from: NodeID, _ bytes: [UInt8], _ handler: Handler, _ reply: @escaping Reply
  ) {
    switch (method, plant) {
    case (ClusterCalls.streamed, _):
      guard let request = try? ClusterCopyRequest(decoding: bytes) else { break }
      return copy(request, from, handler, reply)
    case ("Vote", _):
      guard var request = try? ClusterVoteRequest(decoding: bytes) else { break }
      if plant == .promiseSkipped { request.promises = false }
      let asked = request
      return handler(from, request.encoded(), editing(reply) { self.edit(&$0, to: asked) })
    case (BinaryCall.slotMove.name, _):
      guard var call = try? SlotMoveCall(bytes) else { break }
      edit(&call)
      return handler(from, call.encoded, reply)
    case ("Copies", _):
      guard let request = try? ClusterCopiesRequest(decoding: bytes), request.recovers else {
        break
      }
      return handler(from, bytes, editing(reply) { self.edit(votes: &$0, to: request) })
    case ("Yield", .uncleanRecordedAsClean):
      guard var request = try? ClusterYieldRequest(decoding: bytes) else { break }
      request.clean = request.slots.allSatisfy { $0.heir != from.value }
      return handler(from, request.encoded(), reply)
    case ("SetAside", .lateReplicaDropped): return reply(.success(ClusterEmpty().encoded()))
    case ("Admin", .checkHidesDecision): node.host?.problems.end("rollback")
    case ("Push", .staleMap) where node.number == 2: node.host?.cluster?.maps.stall()
    case (_, .engineUsedOffLoop):
      for shard in node.host?.plane.shards ?? [] { _ = shard.engine.shards }
    case ("TellBook", .revocationNotTold), ("ReadBook", .revocationNotTold):
      return reply(.failure(Fault(.unavailable)))
    default: break
    }
    handler(from, bytes, reply)
  }

  private func editing<Response: ProtoMessage>(
    _ reply: @escaping Reply, _ edit: @escaping @Sendable (inout Response) -> Void
  ) -> Reply {
    { result in
      guard var response = try? Response(decoding: result.get()) else { return reply(result) }
      edit(&response)
      reply(.success(response.encoded()))
    }
  }

  // MARK: copies

  private func copy(
    _ asked: ClusterCopyRequest, _ owner: NodeID, _ handler: Handler, _ reply: @escaping Reply
  ) {
    var request = asked
    edit(&request, from: owner)
    let areChanges = !request.steps.isEmpty && request.steps.allSatisfy { $0.kind == .changes }
    if plant == .answerBeforeWrite, areChanges, let followerRun {
      reply(.success(ClusterCopyResponse(run: followerRun).encoded()))
      return handler(owner, request.encoded()) { _ in }
    }
    handler(owner, request.encoded(), editing(reply) { self.edit(&$0, for: owner) })
  }

  private func edit(_ request: inout ClusterCopyRequest, from owner: NodeID) {
    func each(_ kinds: ClusterCopyStepKind..., edit: (inout ClusterCopyStep) -> Void) {
      for at in request.steps.indices where kinds.contains(request.steps[at].kind) {
        edit(&request.steps[at])
      }
    }
    switch plant {
    case .followerSkipsSync: request.synced = false
    case .truncationToCommittedMark:
      // The newest changes are made only when later ones show that they were released.
      if request.steps.isEmpty { return }
      let isLast = request.steps.last?.kind == .changes
      request.steps = (heldBack.removeValue(forKey: owner) ?? []) + request.steps
      if isLast { heldBack[owner] = [request.steps.removeLast()] }
    case .changesReordered: each(.changes) { $0.rows = $0.operations.reversed().flatMap(\.bytes) }
    case .recordNotCopied: each(.changes) { $0.drop(.records) }
    case .logEntryNotCopied: each(.changes) { $0.drop(.slots) }
    case .headNotCopied: each(.changes) { $0.drop(.state, kind: StateKind.head) }
    case .dedupeRowNotCopied: each(.changes) { $0.drop(.state, kind: StateKind.producer) }
    case .keyNotCopied: each(.changes) { $0.drop(.tokens) }
    case .pageSkipped: each(.log) { $0.rows = [] }
    case .stateSkipped: request.steps.removeAll { $0.kind == .state }
    case .oldTailKept: each(.logAnew) { $0.kind = .log }
    case .positionNotKept: each(.changes, .whole) { $0.position = 0 }
    case .vouchLost: request.steps.removeAll { $0.kind == .vouch }
    case .sealSkipped: request.steps.removeAll { $0.kind == .seal }
    case .sealOvertakesChanges where request.steps.contains { $0.kind == .seal }:
      request.steps.removeAll { $0.kind == .changes }
    default: break
    }
  }

  private func edit(_ response: inout ClusterCopyResponse, for owner: NodeID) {
    followerRun = response.run
    if plant == .fencedFollowerConfirms { response.passedOver = [] }
    guard plant == .logsNotCompared,
      let store = world.nodes.first(where: { $0.id == owner })?.host?.store
    else { return }
    for (at, holding) in response.holdings.enumerated() {
      response.holdings[at].mark =
        (try? SlotRows.mark(UInt16(holding.slot), holding.last, in: store)) ?? 0
    }
  }

  // MARK: votes and moves

  private func edit(votes response: inout ClusterCopiesResponse, to request: ClusterCopiesRequest) {
    for at in response.holdings.indices {
      switch plant {
      case .newerReplicaOverwritten where request.reviews,
        .ownerTrustsItsDisk where !request.reviews:
        response.holdings[at].empty = true
      case .doubtedFollowerTrusted:
        response.holdings[at].trust = UInt32(ReplicaTrust.intact.rawValue)
      default: break
      }
    }
  }

  private func edit(_ response: inout ClusterVoteResponse, to request: ClusterVoteRequest) {
    if plant == .shortestLogWins {
      for at in response.votes.indices { response.votes[at].position ^= .max }
    }
    // A node on a new disk votes as one that has confirmed nothing.
    guard plant == .learnerVotes, response.votes.isEmpty, node.hasLostDisk else { return }
    response.votes = ((try? SlotList.read(request.slots)) ?? []).map {
      ClusterVote(slot: UInt32($0), epoch: world.newestMap.epoch(of: $0), partial: true)
    }
  }

  private func edit(_ call: inout SlotMoveCall) {
    switch (call.body, plant) {
    case (.log(let from, let through, let rows), .movedRecordsLost):
      call.body = .log(from: from, through: through, rows.dropLast())
    case (.rows(let seal, let page, let isLast, let rows), .movedKeysLost):
      call.body = .rows(seal, page: page, isLast: isLast, rows.filter { $0.table != .tokens })
    default: break
    }
  }
}

extension ClusterCopyStep {
  fileprivate var operations: [(table: Table, kind: UInt8?, bytes: [UInt8])] {
    var set = WriteSet()
    _ = set.append(operations: rows)
    var found: [(Table, UInt8?, [UInt8])] = []
    set.forEachOperation { _, table, key, _, whole in
      found.append((table, key.first, [UInt8](whole)))
    }
    return found
  }

  fileprivate mutating func drop(_ table: Table, kind: UInt8? = nil) {
    rows = operations.filter { $0.table != table || kind != nil && $0.kind != kind }.flatMap(
      \.bytes)
  }
}
