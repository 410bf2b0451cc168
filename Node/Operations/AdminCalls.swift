import Accounts
import AdminMessages
import BaseCrypto
import ControlPlane
import DataPlane
import Engine
import NodeCore
import RegistryHost
import SlotStore
import Token
import TrustMessages

/// `posthouse.v1.AdminService`: what operators may do. Every call has been found to come from the admin
/// socket, from loopback or with an admin credential before it gets here.
final class AdminCalls: @unchecked Sendable {
  unowned let node: any OperatedNode
  /// The caller's name in the audit log.
  let actor: String

  init(node: any OperatedNode, actor: String = Operator().actor) {
    self.node = node
    self.actor = actor
  }

  private var inventory: ChannelInventory {
    ChannelInventory(store: node.store, regions: node.regions.value)
  }

  // MARK: tenants and keys

  func ask(
    _ action: TokenAction, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<TokenReply, Fault>) -> Void
  ) {
    node.tokenHost.submit(TokenRequest(.admin(actor: actor), action), from: home, reply)
  }

  /// The action of a tenant or key call, and how its reply is written.
  func tenantCall(
    _ method: MethodDescriptor, _ bytes: [UInt8], _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<[UInt8], Fault>) -> Void
  ) {
    let action: TokenAction
    do {
      action = try Self.action(method, bytes)
    } catch {
      reply(.failure(error))
      return
    }
    if method == AdminService.listTenants, node.tokenHost.cluster != nil,
      let request = try? AdminListTenantsRequest(decoding: bytes), request.partial
    {
      return listTenantsReached(action, home, reply)
    }
    if case .revokeKey(let id) = action { return revokeKey(id, home, reply) }
    // The answer is made on loop 0, which has the tenants' limits.
    node.loops[0].post { [self] in
      ask(action, node.loops[0]) { [self] result in
        if case .success(.account(let view, _)) = result {
          return describe(view) { tenant in home.post { reply(.success(tenant.encoded())) } }
        }
        let answer = result.flatMap { found -> Result<[UInt8], Fault> in
          encode(found).map { .success($0) }
            ?? .failure(Fault(.internal, "an answer of the wrong shape"))
        }
        home.post { reply(answer) }
      }
    }
  }

  /// A node of 0.3.0 refuses the first question, and revokes the key all the same.
  private func revokeKey(
    _ id: String, _ home: EventLoop, _ reply: @escaping @Sendable (Result<[UInt8], Fault>) -> Void
  ) {
    let start: Instant = Timestamp.monotonic()
    ask(.trust(.isKeyRevoked(TrustFilter(name: id))), home) { [self] before in
      // The operator does not wait twice for a silent node.
      if let fault = before.fault, fault.code == .unavailable,
        Timestamp.monotonic() - start > .seconds(2)
      {
        return reply(.failure(fault))
      }
      ask(.revokeKey(id: id), home) { result in
        guard case .success(.key(let view)) = result else {
          return reply(.failure(result.fault ?? Fault(.internal, "an answer of the wrong shape")))
        }
        var key: AdminKey = Self.key(view)
        if case .success(.trust(.done(true))) = before { key.wasRevoked = true }
        reply(.success(key.encoded()))
      }
    }
  }

  static let tenantMethods: [MethodDescriptor] = [
    AdminService.createTenant, AdminService.listTenants, AdminService.getTenant,
    AdminService.suspendTenant, AdminService.resumeTenant, AdminService.deleteTenant,
    AdminService.setQuota, AdminService.createKey, AdminService.listKeys, AdminService.revokeKey,
    AdminService.grantChannel, AdminService.revokeGrant, AdminService.createBoundKey,
    AdminService.getKeySkills, AdminService.setKeySkills,
  ]

  private static func action(
    _ method: MethodDescriptor, _ bytes: [UInt8]
  ) throws(Fault) -> TokenAction {
    do {
      switch method {
      case AdminService.createTenant:
        let r = try AdminCreateTenantRequest(decoding: bytes)
        if r.keepChannels { return .recreateTenant(org: r.tenant, withKey: !r.withoutKey) }
        return .createTenant(org: r.tenant, withKey: !r.withoutKey)
      case AdminService.listTenants:
        let r = try AdminListTenantsRequest(decoding: bytes)
        return .listTenants(after: r.after, limit: r.limit == 0 ? 1000 : Int(min(r.limit, 1000)))
      case AdminService.setQuota:
        let r = try AdminSetQuotaRequest(decoding: bytes)
        let q = r.quota ?? AdminQuota()
        return .setQuota(
          org: r.tenant,
          TokenQuota(
            messagesPerDay: q.messagesPerDay, bytesPerDay: q.bytesPerDay,
            tokensPerDay: q.tokensPerDay))
      case AdminService.createKey:
        let r = try AdminCreateKeyRequest(decoding: bytes)
        return .createKey(
          org: r.tenant, label: r.label, scopes: r.scopes,
          ttlSeconds: r.ttlSeconds == 0 ? nil : r.ttlSeconds)
      case AdminService.createBoundKey:
        let r = try AdminCreateBoundKeyRequest(decoding: bytes)
        let key = r.key ?? AdminCreateKeyRequest()
        let to = r.binding ?? AdminKeyBinding()
        return .createBoundKey(
          org: key.tenant, label: key.label, scopes: key.scopes,
          ttlSeconds: key.ttlSeconds == 0 ? nil : key.ttlSeconds, agent: to.agent,
          publish: to.publish, read: to.read)
      case AdminService.revokeKey:
        return .revokeKey(id: try AdminRevokeKeyRequest(decoding: bytes).keyID)
      case AdminService.getKeySkills:
        return .getKeySkills(id: try AdminKeySkillsRequest(decoding: bytes).keyID)
      case AdminService.setKeySkills:
        let request = try AdminKeySkillsRequest(decoding: bytes)
        return .setKeySkills(id: request.keyID, request.skills)
      case AdminService.grantChannel:
        let r = try AdminGrantChannelRequest(decoding: bytes)
        return .grant(channel: r.name, org: r.tenant)
      case AdminService.revokeGrant:
        let r = try AdminGrantChannelRequest(decoding: bytes)
        return .revokeGrant(channel: r.name, org: r.tenant)
      default:
        let r = try AdminTenantRequest(decoding: bytes)
        switch method {
        case AdminService.getTenant: return .account(org: r.tenant)
        case AdminService.suspendTenant: return .suspendTenant(org: r.tenant)
        case AdminService.resumeTenant: return .resumeTenant(org: r.tenant)
        case AdminService.deleteTenant: return .deleteTenant(org: r.tenant)
        case AdminService.listKeys: return .listKeys(org: r.tenant)
        default: throw Fault(.unimplemented)
        }
      }
    } catch let fault as Fault {
      throw fault
    } catch {
      throw Fault(.badRequest, "not a request of this method")
    }
  }

  private func encode(_ reply: TokenReply) -> [UInt8]? {
    switch reply {
    case .tenant(let view), .account(let view, _): return tenant(view).encoded()
    case .tenantCreated(let view, let key, let text):
      var out = AdminCreateTenantResponse()
      out.tenant = tenant(view)
      out.apiKey = text ?? ""
      out.keyID = key?.id ?? ""
      return out.encoded()
    case .tenants(let views, let next):
      var out = AdminListTenantsResponse()
      out.tenants = views.map(tenant)
      out.next = next
      return out.encoded()
    case .keyCreated(let view, let text):
      var out = AdminCreateKeyResponse()
      out.key = Self.key(view)
      out.apiKey = text
      return out.encoded()
    case .keys(let views):
      var out = AdminListKeysResponse()
      out.keys = views.map(Self.key)
      return out.encoded()
    case .keySkills(let skills):
      return AdminKeySkills(recorded: skills != nil, skills: skills ?? []).encoded()
    case .grant: return AdminGrantChannelResponse().encoded()
    default: return nil
    }
  }

  /// On loop 0.
  func tenant(_ view: TenantView) -> AdminTenant {
    var out = AdminTenant()
    out.tenant = view.org
    out.tenantID = view.idText
    out.state = view.state.name
    out.createdUnixNs = view.created.nanoseconds
    var quota = AdminQuota()
    quota.messagesPerDay = view.quota.messagesPerDay
    quota.bytesPerDay = view.quota.bytesPerDay
    quota.tokensPerDay = view.quota.tokensPerDay
    out.quota = quota
    out.keys = UInt64(view.keys)
    out.channels = UInt64(view.channels)
    out.messagesToday = view.today.messages
    out.bytesToday = view.today.bytes
    addLimits(to: &out)
    if let erasure = view.erasure {
      out.erasure = erasure == .done ? "done" : erasure == .retained ? "kept" : "pending"
      out.quota = AdminQuota()
      out.channels = 0
      out.erasedChannels = UInt64(view.channels)
    }
    if let binding = node.regions.value[view.org], binding.isBound { out.region = binding.region }
    if let map = node.cluster?.map.value {
      let slot: UInt16 = map.slot(of: view.id)
      let shared: String? = out.region.isEmpty ? map.regions.regionsOfSlots[slot] : nil
      out.pool = shared ?? map.regions.pooledSlots(among: map.nodes)[slot] ?? ""
    }
    return out
  }

  private static func key(_ view: KeyView) -> AdminKey {
    var out = AdminKey()
    out.keyID = view.id
    out.tenant = view.org
    out.label = view.label
    out.scopes = view.scopes.names
    out.createdUnixNs = view.created.nanoseconds
    out.expiresUnixNs = view.expires?.nanoseconds ?? 0
    out.revokedUnixNs = view.revoked?.nanoseconds ?? 0
    out.lastUsedUnixNs = view.lastUsed?.nanoseconds ?? 0
    out.binding = view.binding.map {
      AdminKeyBinding(
        agent: $0.agent, publish: $0.publish.map(\.description), read: $0.read.map(\.description))
    }
    return out
  }

  // MARK: channels

  /// Lists the channels on this node's disk, or those whose slot `isOwn` picks; copies of other nodes' channels never.
  func listChannelsHere(
    _ request: AdminListChannelsRequest, _ home: EventLoop,
    isOwn: @escaping @Sendable (UInt16) -> Bool = { _ in true },
    _ reply: @escaping @Sendable (Result<AdminListChannelsResponse, Fault>) -> Void
  ) {
    let inventory = inventory
    node.store.read { store in
      let limit = request.channelLimit
      let found = Result { () throws(Fault) in
        let replicaSlots = try SlotRows.replicaSlots(in: store)
        return try inventory.channels(
          prefix: request.prefix, after: request.after, limit: limit
        ) { isOwn($0) && !replicaSlots.contains($0) }
      }.map { list in
        var out = AdminListChannelsResponse()
        out.channels = list
        if list.count == limit, let last = list.last { out.next = last.name }
        return out
      }
      home.post { reply(found) }
    }
  }

  func getChannelHere(
    _ request: AdminChannelRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminChannel, Fault>) -> Void
  ) {
    guard let (id, name, _) = ChannelInventory.identity(request.name, by: node.regions.value) else {
      reply(.failure(Fault(.badChannelName)))
      return
    }
    let inventory = inventory
    let shard = node.plane.shard(of: id)
    let owner = node.cluster?.name ?? ""
    node.store.read { _ in
      let found = Result { () throws(Fault) in
        guard var channel = try inventory.channel(name) else {
          throw Fault(.notFound, "no channel \(name)")
        }
        channel.node = owner
        return channel
      }
      shard.loop.post {
        var answer = found
        if case .success(var channel) = found {
          if let state = shard.engine.channelState(id) {
            channel.subscribers = UInt64(state.subscribers)
          }
          answer = .success(channel)
        }
        let done = answer
        home.post { reply(done) }
      }
    }
  }

  /// Erases archive, grants and registration; the head stays so that no sequence is used twice.
  func deleteChannelHere(
    _ request: AdminDeleteChannelRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminDeleteChannelResponse, Fault>) -> Void
  ) {
    guard let (id, text, family) = ChannelInventory.identity(request.name, by: node.regions.value)
    else {
      reply(.failure(Fault(.badChannelName)))
      return
    }
    guard request.confirm else {
      reply(.failure(Fault(.badRequest, "deleting a channel requires confirm = true")))
      return
    }
    let inventory = inventory
    let shard = node.plane.shard(of: id)
    let node = node
    let actor = actor
    let erase: @Sendable () -> Void = {
      node.store.read { _ in
        let before = try? inventory.channel(text)
        shard.loop.post {
          guard let channel = shard.channel(named: text) else { return }
          // The tenant's relocation may have given the channel another id, and with it another shard.
          let route: SlotRoute = shard.far?.routes.route(of: id.slot, for: .sessions) ?? .here
          if route != .here || channel.id != id {
            let fault = Fault(.unavailable, "the channel moves to another node: try again")
            return home.post { reply(.failure(fault)) }
          }
          shard.slim.detach(id)
          shard.delete(channel) { fault in
            home.post {
              if let fault {
                reply(.failure(fault))
                return
              }
              var out = AdminDeleteChannelResponse()
              if let before, before.lastSequence >= before.firstSequence {
                out.messages = before.lastSequence - before.firstSequence + 1
              }
              node.audit.record(
                AuditEntry(
                  actor: actor, action: "channel.delete", subject: text, outcome: "done",
                  values: [.text("messages", "\(out.messages)")]))
              reply(.success(out))
            }
          }
        }
      }
    }
    guard family == .skytale, QueueName(log: text) == nil else { return erase() }
    ask(.endChannel(name: text), home) { ended in
      if case .failure(let fault) = ended, fault.code != .notFound {
        reply(.failure(fault))
        return
      }
      erase()
    }
  }

  // MARK: long work

  func verifyHere(
    _ request: AdminVerifyChannelsRequest,
    _ send: @escaping @Sendable (AdminVerifyProgress) -> Bool,
    _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    let regions = node.regions.value
    node.store.upkeep { store in
      do throws(Fault) {
        var check = ArchiveCheck(store: store, regions: regions)
        try check.run(only: request.name, send)
        done(nil)
      } catch {
        done(error)
      }
    }
  }

  // MARK: the node

  func status(
    _ home: EventLoop, _ reply: @escaping @Sendable (AdminNodeStatus) -> Void
  ) {
    let node = node
    node.plane.gatherFacts { facts in
      var out = AdminNodeStatus()
      out.nodeName = node.settings.nodeName
      out.version = PosthouseVersion.text
      out.commit = PosthouseVersion.commit
      out.startedUnixNs = node.context.startedWall.nanoseconds
      out.loops = UInt32(node.shardCount)
      out.sessions = UInt64(facts.sessions)
      out.channelsActive = UInt64(facts.channels)
      out.tenants = UInt64(facts.tenants)
      out.messagesPublished = UInt64(facts.counts.published)
      out.messagesDelivered = UInt64(facts.counts.delivered)
      out.diskFreeBytes = UInt64(clamping: node.store.diskFree())
      out.diskUsedBytes = UInt64(clamping: node.store.diskUsed())
      let memory: MemoryReport = node.context.memory.report()
      out.memoryLimitBytes = UInt64(clamping: memory.limitBytes)
      out.memoryUsedBytes = UInt64(clamping: memory.processBytes)
      out.memoryBudgetBytes = UInt64(clamping: memory.budgetBytes)
      out.memoryBudgetUsedBytes = UInt64(clamping: memory.usedBytes)
      out.tenantsOverMemoryShare = Array(memory.exhausted.prefix(5))
      let obstacles = node.readiness.obstacles(forWrites: true)
      out.notReadyReasons = obstacles.map(\.text)
      out.notReadyCauses = obstacles.map(\.cause.rawValue)
      if node.cluster == nil { out.addStoppedMember(ClusterRows(store: node.store)) }
      out.ready = out.notReadyReasons.isEmpty
      out.advice = node.readiness.advice
      out.grpcAddress = node.addresses.grpc
      out.httpAddress = node.addresses.http
      let listed = node.context.publicAddresses.value
      let secure = node.settings.public.edges.map(\.description) + [listed.httpTls, listed.edgeTls]
      out.apiUrls = secure.filter { !$0.isEmpty }.map { "https://" + $0 }
      out.apiUrls += [listed.http, listed.edge].filter { !$0.isEmpty }.map { "http://" + $0 }
      out.edgeUrls = node.edgeUrls
      out.edgeCaList = node.edgeCaList
      out.credentialUrls = node.credentialUrls
      out.dataDirectory = node.settings.data
      out.auth = node.settings.auth.rawValue
      out.draining = node.readiness.isDraining
      out.formatVersion = UInt32(Store.format)
      out.revocationsSinceUnixNs =
        node.tokenHost.losses.repeatSince(at: node.context.clock.now)?.nanoseconds ?? 0
      let answer = out
      home.post { reply(answer) }
    }
  }

  /// Answers before the drain begins.
  func drain(_ request: AdminDrainNodeRequest) throws(Fault) -> AdminDrainNodeResponse {
    let grace =
      request.graceMs == 0 ? node.settings.drain : Interval.milliseconds(Int64(request.graceMs))
    let order = DrainOrder(.moving, grace: grace, why: "an operator asked")
    guard node.requestDrain(order) else { throw Fault(.draining) }
    node.audit.record(
      AuditEntry(
        actor: actor, action: "node.drain", subject: "node", outcome: "begun",
        values: [.text("grace_ms", "\(grace.nanoseconds / 1_000_000)")]))
    return AdminDrainNodeResponse(
      pid: UInt32(ProcessFacts.identifier),
      graceMs: UInt32(clamping: grace.nanoseconds / 1_000_000))
  }
}
