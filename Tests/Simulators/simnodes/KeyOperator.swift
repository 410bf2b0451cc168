import AdminMessages
import Base
import ChannelMessages
import Codec
import Digest
import Grpc
import Loop
import TestKit
import Token

/// Makes and revokes a tenant's keys through any node. An acknowledged key stays; an acknowledged revocation stays, and ends the
/// key's streams.
final class KeyOperator {
  /// A JWT of a key, and a stream that was opened with it.
  struct Use {
    let token: String
    let stream: GrpcBlockingStream
    let node: SimulatedNode
    /// The number of the node's power cuts before the stream.
    let powerCuts: Int
  }

  struct Key {
    let id: String
    let uses: [Use]
    /// The times of the key's acknowledged changes.
    var changes: [Instant]
  }
  private let tenant: String
  private unowned let world: World
  private let clients: NodeClients
  private let holders: NodeClients
  private var live: [Key] = []
  private var revoked: [Key] = []
  /// The last request that failed has found nothing.
  private var isNotFound = false

  init(_ tenant: String, in world: World) {
    self.tenant = tenant
    self.world = world
    clients = NodeClients(in: world)
    holders = NodeClients(in: world, at: \.agentEndpoint)
  }

  private func ask<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, through client: GrpcBlockingClient
  ) -> Response? {
    let timeout = Interval.milliseconds(world.random.pick([300, 2_000]))
    do {
      return try client.unary(method, request, timeout: timeout)
    } catch {
      world.note("operator", "\(method.path): \(error)")
      isNotFound = error.status == .notFound
      if isNotFound, !world.excuses("a key is not found: a restore", if: !world.rollbacks.isEmpty) {
        world.fail("\(request) finds nothing: \(error)")
      }
      return nil
    }
  }

  private func read(with token: String, at node: SimulatedNode) -> GrpcBlockingStream {
    let request = ReadRequest(channel: world.channels[0].name, fromSequence: 1 << 20, follow: true)
    return holders.client(of: node).serverStream(
      ChannelService.read.path, request.encoded(), metadata: [("authorization", "Bearer \(token)")])
  }

  func run() {
    while !world.isEnding {
      world.rest(upTo: 1_000)
      if live.count > world.random.below(6) {
        revoke(live.remove(at: world.random.below(live.count)))
      } else if let key = tryToCreate(usedAt: [world.random.pick(world.nodes)], at: nil) {
        live.append(key)
      }
    }
  }

  /// Makes a key that `run` leaves alone.
  func create(usedAt nodes: [SimulatedNode], at entry: SimulatedNode? = nil) -> Key {
    var key: Key?
    world.expect("a key is made") {
      key = tryToCreate(usedAt: nodes, at: entry)
      return key != nil
    }
    return key!
  }

  private func tryToCreate(usedAt nodes: [SimulatedNode], at entry: SimulatedNode?) -> Key? {
    let made: AdminCreateKeyResponse? = ask(
      AdminService.createKey, AdminCreateKeyRequest(tenant: tenant), through: connect(to: entry))
    guard let made, let id = made.key?.keyID else { return nil }
    let madeAt = elapsed
    // These nodes take a token that is out of date by their clock for no token at all.
    let uses = (world.deployment.hasWildClocks ? [] : nodes).compactMap { node in
      node.token(for: made.apiKey).map {
        Use(token: $0, stream: read(with: $0, at: node), node: node, powerCuts: node.powerCuts)
      }
    }
    world.note("operator", "key \(id) is made, and used at \(uses.map(\.node.name))")
    world.outcome.keyChanges += 1
    return Key(id: id, uses: uses, changes: [madeAt])
  }

  private func connect(to node: SimulatedNode?) -> GrpcBlockingClient {
    clients.client(of: node ?? world.random.pick(world.nodes))
  }

  /// Repeats the request until it is acknowledged, at the same node at first.
  func revoke(_ key: Key, firstAt entry: SimulatedNode? = nil) {
    var client = connect(to: entry)
    let isRevoked = poll(.seconds(300), every: .milliseconds(100)) {
      let request = AdminRevokeKeyRequest(keyID: key.id)
      let answer: AdminKey? = ask(AdminService.revokeKey, request, through: client)
      if world.random.oneIn(2) { client = connect(to: nil) }
      return answer != nil || isNotFound && isRolledBack(key)
    }
    if !isRevoked { world.fail("key \(key.id) cannot be revoked") }
    var key = key
    key.changes.append(elapsed)
    revoked.append(key)
    world.note("operator", "key \(key.id) is revoked")
    world.outcome.keyChanges += 1
  }

  private func isRolledBack(_ key: Key) -> Bool { world.isRolledBack(key.changes) }

  /// The slot that has the keys.
  var slot: UInt16 { TenantID(org: tenant).slot }

  /// Waits until `run` has revoked another key, for a few seconds at most.
  func awaitRevocation() {
    let count = revoked.count
    _ = poll(.seconds(4), every: .milliseconds(50)) { revoked.count > count }
  }

  /// Returns whether each key is revoked. May be called beside `run`.
  private func listKeys() -> [String: Bool] {
    let own = NodeClients(in: world)
    let request = AdminTenantRequest(tenant: tenant)
    var list: AdminListKeysResponse?
    world.expect("a cluster at rest lists keys") {
      list = try? own.any().unary(AdminService.listKeys, request, timeout: .seconds(2))
      return list != nil
    }
    return Dictionary(
      uniqueKeysWithValues: list?.keys.map { ($0.keyID, $0.revokedUnixNs != 0) } ?? [])
  }

  /// No restore has made a key valid again, unless check has warned. A warning excuses all keys from then on, so this is
  /// called before a later restore can give one.
  func checkRolledBack() {
    let keys = revoked.filter(isRolledBack)
    let isRevoked = listKeys()
    let excuse = "a revoked key is valid: a restore, with a warning"
    for key in keys where isRevoked[key.id] == false {
      if world.excuses(excuse, if: world.wasToldToRepeatRevocations) { continue }
      world.fail("the revoked key \(key.id) is valid after a restore, and check has not said so")
    }
  }

  func check() {
    checkRolledBack()
    let isRevoked = listKeys()
    for key in live where isRevoked[key.id] != false {
      if world.excuses("a key is lost: a restore", if: isRolledBack(key)) { continue }
      world.fail("key \(key.id) is lost")
    }
    for key in revoked where isRevoked[key.id] == true || !isRolledBack(key) {
      if isRevoked[key.id] != true { world.fail("the revocation of key \(key.id) is lost") }
      guard let use = key.uses.first else { continue }
      // A stream to a machine that lost power is silent, and not open.
      let old = use.node.powerCuts == use.powerCuts ? [use.stream] : []
      for stream in old + [read(with: use.token, at: world.random.pick(world.nodes))]
      where stream.staysOpen(for: .seconds(5)) {
        world.fail("the revoked key \(key.id) has a stream")
      }
    }
  }
}
