import BaseCrypto
import Digest
package import Engine
package import NodeCore
import Slim
package import SlotStore
package import Token

/// The accounts, as shards and sessions use them. On loop 0, unless a member says otherwise.
package protocol AccountGate: AnyObject, Sendable {
  /// From any loop; the reply comes on `home`.
  func submit(
    _ request: TokenRequest, from home: EventLoop,
    _ reply: @escaping @Sendable (Result<TokenReply, Fault>) -> Void)
  func checkQuotasEarly()
  func receive(_ regions: RingRegions)
  func rotateSigningKey(_ keys: SigningKeySet)
  func isChanging(_ slot: UInt16) -> Bool
  /// These slots go on after a possible loss. From any thread.
  func receiveLoss(of slots: [UInt16], base: UInt64)
  var tenantCount: Int { get }
  var limitUses: [LimitUse] { get }
}

/// The node's shards, one on each loop, and its links to other nodes. Variables are set while the node opens.
package final class DataPlaneHost: @unchecked Sendable {
  package let node: NodeContext
  package private(set) var shards: [Shard] = []
  /// nil: the node is in no cluster.
  package var links: LinkHost?
  package weak var accounts: (any AccountGate)!
  package weak var slotAccounts: (any SlotAccounts)?
  /// The last value of `SlotGate.setAwaitingElection`, which may come before `slotAccounts` is set.
  package let awaitingElection = Guarded<Set<UInt16>>([])
  /// Set before `start`; nil: the node has no catalogue.
  package var skillSink: (any SkillSink)?
  package let skillQuota: SkillQuota
  /// Set before `start`; nil: the setting `log.access` is off.
  package var accessLog: AccessLog?
  /// The shards' figures as of the last scrape.
  package let lastFacts = Guarded(Facts())

  /// The free bytes at which the store has last refused a shard's write for lack of space; nil: there are more since.
  package let freeAtRefusal = Guarded<Int?>(nil)

  package struct Facts: Sendable {
    package var counts = ShardCounters()
    package var slim = SlimCounters()
    package var slimNames = 0
    package var sessions = 0
    package var channels = 0
    package var tenants = 0
    package var limitUses: [LimitUse] = []
    /// Only a scrape fills this in.
    package var credentials: CertificateSurvey = CertificateSurvey()
  }

  package init(_ node: NodeContext) {
    self.node = node
    skillQuota = SkillQuota(defaultLimit: node.settings.quota.skills)
  }

  /// Makes the shards from what the store has.
  package func open(faults: EngineFaults, queues: (Shard) -> any ShardQueues) throws(Fault) {
    let losses = SlotLossRows(store: node.store)
    let bases = try losses.bases()
    node.highestBase.value = try losses.highest()
    // A node of a cluster refuses a damaged map when it joins; operators can still look at the directory.
    let map: RingMap? = try? ClusterRows(store: node.store).map()
    node.regions.value = map?.regions ?? RingRegions()
    let heads = try node.store.slotHeads(below: map?.slotCount ?? 1 << node.slotBits)
    var settings = node.settings.engineSettings
    settings.faults = faults
    shards = node.loops.map { loop in
      var engine = NodeEngine(
        shard: loop.index, shards: node.shardCount, writer: Random.uint64(), settings: settings,
        slotHeads: heads.filter { Int($0.slot) % node.shardCount == loop.index },
        bases: bases.filter { Int($0.key) % node.shardCount == loop.index })
      engine.latencies.isEnabled = true
      let shard = Shard(loop: loop, plane: self, engine: engine)
      shard.queues = queues(shard)
      return shard
    }
    node.memory.observeLevels { [weak self] in
      self?.eachShard { shard in
        shard.memoryLevels = shard.node.memory.levels
        shard.queues.reviewSurroundings()
      }
    }
  }

  /// Has each shard work at the end of its loop's turns. `followsAnother`: SLIM apps are about to return from a predecessor.
  package func start(refusing ended: RevokedPrincipals, followsAnother: Bool) {
    for shard in shards {
      shard.loop.post {
        shard.ended = ended
        shard.loop.onTurnEnd = { shard.turnEnds() }
        if followsAnother { shard.slim.expectReturns() }
      }
    }
  }

  /// The node takes no more writes. On loop 0.
  package var isSealed: Bool { shards[0].isSealed }

  package func shard(of channel: ChannelID) -> Shard { shards[Int(channel.slot) % node.shardCount] }

  /// Runs `work` on every shard's loop.
  package func eachShard(_ work: @escaping @Sendable (Shard) -> Void) {
    for shard in shards { shard.loop.post { work(shard) } }
  }

  /// Asks every shard; `done` runs on loop 0.
  package func gatherFacts(_ done: @escaping @Sendable (Facts) -> Void) {
    let sum = Guarded(Facts())
    let left = CountDown(shards.count) { [self] in
      node.loops[0].post { [self] in
        var facts = sum.value
        facts.tenants = accounts.tenantCount
        facts.limitUses = accounts.limitUses
        links?.refreshFacts()
        done(facts)
      }
    }
    eachShard { shard in
      sum.change {
        $0.counts = $0.counts + shard.counts
        $0.slim = $0.slim + shard.slim.counts
        $0.slimNames += shard.slim.router.names
        $0.sessions += shard.sessions.count
        $0.channels += shard.engine.counters.loadedChannels
      }
      left.step()
    }
  }

  /// Tells the engines of a new base, once its rows are written and before the slots are served.
  package func passLoss(of slots: [UInt16], _ why: SlotLossReason, base: UInt64) {
    if slots.isEmpty { return }
    node.log.warn(
      "messages of some slots may be lost: their channels continue at a new base",
      ["slots": .of(slots.count), "why": .of(why.rawValue), "from_sequence": .of(base)])
    accounts?.receiveLoss(of: slots, base: base)
    for shard in shards {
      let own = slots.filter { Int($0) % node.shardCount == shard.index }
      if own.isEmpty { continue }
      shard.loop.post {
        for slot in own { shard.engine.receiveLoss(slot: slot, base: base) }
      }
    }
  }
}

extension NodeContext {
  func makeChannel(_ name: ChannelName, by regions: RingRegions) -> ChannelRef {
    ChannelRef(
      id: regions.id(of: name), family: .skytale, name: name.description, org: name.org,
      tenant: TenantID(org: name.org), archived: settings.archiveEnabled)
  }
}
