package import Accounts
import AdminMessages
import BaseCrypto
import ClusterMessages
package import ControlPlane
import Digest
package import Grpc
import Http
import ManagedTls
import Membership
import NodeCore

/// Makes the join tokens of a managed node, and admits the machines that present them. All work runs on the cluster's loop.
///
/// The machine calls `Join` twice: as a trial that consumes nothing, after which it checks its settings and ports, and then for
/// the roster. Whoever reaches the cluster port can occupy the connections without a certificate, and so delay joins. Two nodes
/// that cannot reach each other may admit one name twice. The ring takes only the first, and the other must be evicted by its
/// id.
///
/// The file `certificates/join-tokens` has the SHA-256 of each secret. It is neither replicated nor backed up, and damage makes
/// all its tokens invalid. A snapshot of the volume has the tokens that were open at its time, until they expire.
package final class JoinHost: @unchecked Sendable {
  /// Strangers can connect, so their connections are few and short, and their requests are small.
  private static let bounds: GrpcServer.SessionBounds = GrpcServer.SessionBounds(
    count: 32, life: .seconds(20))
  private static let requestBytes: Int = 4 << 10
  private static let fileBytes: Int = 1 << 20
  private static let checksumBytes: Int = 32

  private unowned let cluster: ClusterHost
  private let store: RosterStore
  private let exchange: RosterExchange
  private let adminTokens: AdminTokens
  /// The ledger equals its file: a change counts only once it is on disk.
  private var ledger: JoinLedger = JoinLedger()
  /// The requests that wait for the loop are counted, because a stranger can reset a stream and open the next.
  private let waitingCount: Lock<Int> = Lock(0)

  /// nil: the cluster is not managed.
  package init?(_ cluster: ClusterHost, adminTokens: AdminTokens) {
    guard let store = cluster.keyRoster, let exchange = cluster.rosterExchange else { return nil }
    self.cluster = cluster
    self.store = store
    self.exchange = exchange
    self.adminTokens = adminTokens
    do {
      guard let bytes = try PrivateFile.read(path, limit: Self.fileBytes) else { return }
      let body: [UInt8] = Array(bytes.dropFirst(Self.checksumBytes))
      guard bytes.starts(with: sha256(body)) else {
        throw Fault(.damaged, "\(path) has a wrong checksum")
      }
      ledger.records = try AdminJoinTokenRecords(decoding: body).records
    } catch {
      cluster.node.log.warn(
        "the join tokens cannot be read, and are all invalid", ["why": .of("\(error)")])
    }
  }

  private var path: String { store.directory.path + "/join-tokens" }

  /// The ledger in which a join token is revoked with the admin token that made it.
  private var current: JoinLedger {
    var next: JoinLedger = ledger
    next.revoke { adminTokens.isRevoked(lineage: $0.lineage, keyID: $0.keyID) }
    return next
  }

  private func persist(_ next: JoinLedger) throws(Fault) {
    let body: [UInt8] = AdminJoinTokenRecords(records: next.records).encoded()
    try PrivateFile.write(path, sha256(body) + body)
    ledger = next
  }

  /// Returns this node's address. A node outside the cluster admits nobody.
  private func requireMembership() throws(Fault) -> String {
    cluster.loop.assertCurrent()
    if cluster.isSealed { throw Fault(.draining) }
    cluster.refreshStanding()
    guard cluster.map.value.version > 0, let own = cluster.standing.value.nodes[cluster.own] else {
      throw Fault(.unavailable, "\(cluster.name) is not in the cluster yet")
    }
    guard !own.forgotten, !cluster.status.isForgotten,
      store.roster.admits(key: store.ownKey, node: cluster.own)
    else {
      throw Fault(.forbidden, "\(cluster.name) was removed from the cluster")
    }
    return own.address
  }

  // MARK: operators

  /// Runs an operator's call on the cluster's loop, and replies there.
  static func ask<Answer>(
    _ host: JoinHost?, _ reply: @escaping @Sendable (Result<Answer, Fault>) -> Void,
    _ work: @escaping @Sendable (JoinHost) throws(Fault) -> Answer
  ) {
    guard let host else {
      return reply(
        .failure(
          Fault(
            .conflict,
            "join tokens require a running node of a cluster that `posthouse cluster create` has made"
          )))
    }
    host.cluster.loop.post {
      reply(
        host.cluster.isSealed
          ? .failure(Fault(.draining)) : Result { () throws(Fault) in try work(host) })
    }
  }

  /// Makes a token that expires or is revoked with the caller's admin token at the latest.
  func create(_ asked: AdminCreateJoinTokenRequest, by caller: Operator) throws(Fault)
    -> AdminJoinToken
  {
    var request: AdminCreateJoinTokenRequest = asked
    if let end = caller.token?.expires {
      request.lifeSeconds = min(
        asked.lifeSeconds, max(1, end - cluster.node.clock.now.nanoseconds / 1_000_000_000))
    }
    let roster: KeyRoster = store.roster
    let token: JoinToken = JoinToken(
      address: try requireMembership(), nodeKey: store.ownKey, caFingerprint: roster.caFingerprint,
      secret: Random.bytes(JoinToken.secretBytes))
    let maker: JoinLedger.Maker = JoinLedger.Maker(
      lineage: caller.token?.lineage ?? [], keyID: caller.token?.keyID ?? "")
    var next: JoinLedger = current
    let record: AdminJoinTokenRecord = try next.add(
      token, request, by: maker, in: roster, at: cluster.node.clock.now)
    try persist(next)
    var values: [AuditValue] = [
      .text("expires", Timestamp.text(Instant(nanoseconds: record.expiresUnixNs)))
    ]
    if !record.node.isEmpty { values.append(.text("replaces", record.node)) }
    if !record.region.isEmpty { values.append(.text("region", record.region)) }
    cluster.node.audit.record(
      AuditEntry(
        actor: caller.actor, action: "join_token.create", subject: record.id, outcome: "done",
        values: values))
    var answer: AdminJoinToken = shown(record)
    answer.token = token.text
    answer.regions = cluster.intendedRegions
    return answer
  }

  func list() -> AdminJoinTokens { AdminJoinTokens(tokens: current.records.map(shown)) }

  func revoke(_ request: AdminRevokeJoinTokenRequest, actor: String) throws(Fault) -> AdminJoinToken
  {
    var next: JoinLedger = ledger
    let record: AdminJoinTokenRecord = try next.revoke(request.id)
    try persist(next)
    cluster.node.audit.record(
      AuditEntry(actor: actor, action: "join_token.revoke", subject: record.id, outcome: "done"))
    return shown(record)
  }

  private func shown(_ record: AdminJoinTokenRecord) -> AdminJoinToken {
    AdminJoinToken(
      id: record.id,
      state: JoinLedger.state(of: record, in: store.roster, at: cluster.node.clock.now).rawValue,
      expiresUnixNs: record.expiresUnixNs, node: record.node, region: record.region)
  }

  // MARK: machines that join

  /// Returns the server for connections without a certificate, which has no other method.
  package func makeServer() -> GrpcServer {
    var http: HttpSettings = HttpSettings()
    http.maximumStreams = 2
    let server: GrpcServer = GrpcServer(
      loops: [cluster.node.loops[0]], settings: http, bounds: Self.bounds)
    server.register(JoinService.join, limits: GrpcLimits(messageBytes: Self.requestBytes)) {
      [self] _ in
      unaryCall { [self] call, bytes, reply in
        guard let request = try? AdminJoinRequest(decoding: bytes) else {
          return reply(
            .failure(Fault(.badRequest, "the request is no valid \(AdminJoinRequest.fullName)")))
        }
        guard waitingCount.withLock({ $0 }) < Self.bounds.count else {
          return reply(.failure(Fault(.unavailable, "too many machines are asking to join")))
        }
        waitingCount.withLock { $0 += 1 }
        cluster.loop.post { [self, peer = call.peer.host] in
          waitingCount.withLock { $0 -= 1 }
          do throws(Fault) {
            try join(request, from: peer) { reply($0.map { $0.encoded() }) }
          } catch {
            recordRefusal(of: request, from: peer, error)
            reply(.failure(error))
          }
        }
      }
    }
    return server
  }

  private func join(
    _ request: AdminJoinRequest, from peer: String,
    _ reply: @escaping @Sendable (Result<AdminJoinResponse, Fault>) -> Void
  ) throws(Fault) {
    var next: JoinLedger = current
    let grant: JoinLedger.Grant = try next.consume(
      request, in: store.roster, at: cluster.node.clock.now)
    let answer: AdminJoinResponse = try terms(of: grant, from: peer)
    if request.isTrial { return reply(.success(answer)) }
    try persist(next)
    let member: KeyRoster.Member = grant.member
    let actor: String = actor(of: request)
    // An eviction may come before the admission or the answer. The machine then gets no CA's key.
    admit(grant) { [node = cluster.node] changed in
      let result: Result<KeyRoster, Fault> = changed.flatMap {
        $0.evictions == grant.evictions ? changed : .failure(JoinLedger.cancellation)
      }
      node.audit.record(
        AuditEntry(
          actor: AuditActor.adding("address", peer, to: actor), action: "cluster.join",
          subject: member.name,
          outcome: result.fault?.code.rawValue ?? "done",
          values: [
            .text("node_id", "\(member.node)"), .text("key", Text.hex(member.key)),
            .list("hosts", member.hosts),
          ]))
      reply(
        result.map { roster in
          var complete: AdminJoinResponse = answer
          complete.roster = roster.encoded
          return complete
        })
    }
  }

  /// Two sponsors that admit one name at once each find the other's key in the answers to their push, and one withdraws its own.
  private func admit(_ grant: JoinLedger.Grant, done: @escaping RosterExchange.Done) {
    exchange.change { roster throws(Fault) in
      try grant.apply(to: &roster)
    } done: { [exchange, standing = cluster.standing] pushed in
      let inRing: Set<NodeID> = Set(standing.value.nodes.filter { !$0.value.forgotten }.keys)
      guard case .success(var trial) = pushed,
        trial.withdrawIfNameIsTaken(grant.member, inRing: inRing)
      else { return done(pushed) }
      exchange.change { roster in
        _ = roster.withdrawIfNameIsTaken(grant.member, inRing: inRing)
      } done: { withdrawn in
        done(.failure(withdrawn.fault ?? JoinLedger.nameConflict(grant.member.name)))
      }
    }
  }

  /// Returns the facts from which the machine makes its settings.
  private func terms(of grant: JoinLedger.Grant, from peer: String) throws(Fault)
    -> AdminJoinResponse
  {
    let own: String = try requireMembership()
    let standing: ClusterStanding = cluster.standing.value
    let id: NodeID = grant.member.node
    let name: String = grant.member.name
    if standing.nodes[id]?.forgotten == true {
      throw Fault(
        .conflict, "\(name) was removed from the cluster: run `posthouse node join \(name)` first")
    }
    if id == cluster.own || standing.members[id] == .alive {
      throw Fault(.unavailable, "\(name) is still up: stop it before you replace it")
    }
    let others: [ClusterRelay] = standing.nodes.values.filter {
      !$0.forgotten && $0.nodeID != id.value
    }
    if others.contains(where: { $0.name == name }) {
      throw Fault(
        .conflict,
        "the ring still has a node \(name): run `posthouse node forget \(name)`, or choose another --node-name"
      )
    }
    let seeds: [String] = [own] + others.map(\.address).filter { $0 != own }.sorted()
    return AdminJoinResponse(
      name: name, seeds: Array(seeds.prefix(Limits.memberSeeds)),
      profile: cluster.settings.profile.rawValue,
      zone: standing.nodes[id]?.zone ?? "",
      region: grant.region.isEmpty ? standing.nodes[id]?.region ?? "" : grant.region,
      seenHost: peer, regions: cluster.intendedRegions)
  }

  private func actor(of request: AdminJoinRequest) -> String {
    "join-token:"
      + (ledger.index(ofSecret: request.secret).map { ledger.records[$0].id } ?? "unknown")
  }

  /// All unknown tokens share one entry in a while, so that strangers cannot fill the disk.
  private func recordRefusal(of request: AdminJoinRequest, from peer: String, _ fault: Fault) {
    let actor: String = actor(of: request)
    guard cluster.silence.isNews("\(actor) \(fault.code.rawValue)", at: cluster.loop.now.monotonic)
    else { return }
    cluster.node.log.warn("a join was refused", ["peer": .of(peer), "why": .of(fault)])
    cluster.node.audit.recordUnlessBusy(
      AuditEntry(
        actor: AuditActor.adding("address", peer, to: actor), action: "cluster.join",
        subject: isNodeName(request.name) ? request.name : "", outcome: fault.code.rawValue,
        values: [.text("why", fault.detail)]))
  }
}
