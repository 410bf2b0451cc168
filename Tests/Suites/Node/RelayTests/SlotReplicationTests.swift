import Base
import Digest
import Loop
import Ownership
import Replication
import Report
import Ring
import Store
import Testing
import Token

@testable import Accounts
@testable import DataPlane
@testable import Engine
@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import ReplicationHost
@testable import SlotStore

/// Real nodes that keep copies of each other's slots.
@Suite("Copies of slots on real nodes", .timeLimit(.minutes(10)), .serialized)
struct SlotReplicationTests {
  private func copies(_ node: NodeHost) -> LeaderHost { node.slots!.leader! }

  /// Asks the loop, as `facts` may be older than the last move or failed call. A follower that does not answer still counts
  /// as whole and as caught up.
  private func hasSentAll(_ copies: LeaderHost) -> Bool {
    let answer = Handoff<Bool>()
    copies.update { leader in
      answer.put(
        leader.followers.allSatisfy {
          $0.health.problem.isEmpty && $0.isCaughtUp
            && $0.sender.inSyncCount == $0.sender.wantedCount
        })
    }
    if case .element(let isSent) = answer.take() { return isSent }
    return false
  }

  /// Waits until every node that lives has the others' slots as these have them, and compares all rows.
  private func compare(_ cluster: TestCluster) throws {
    let map = cluster.map
    let places = cluster.nodes.indices.filter { !cluster.isStopped($0) }
    let wanted = places.reduce(0) { sum, place in
      sum
        + (0..<UInt16(map.slotCount)).filter { cluster.place(of: $0) == place }.reduce(0) {
          $0 + map.placement(of: $1).followers.count
        }
    }
    var last = ""
    try cluster.until("all copies are whole: \(last)") {
      last = "\(places.map { copies(cluster.nodes[$0]).facts.value })"
      return places.reduce(0) { $0 + copies(cluster.nodes[$1]).facts.value.inSync } == wanted
        && places.allSatisfy { hasSentAll(copies(cluster.nodes[$0])) }
    }
    var rows = 0
    let used = try places.flatMap { try SlotRows.used(in: cluster.nodes[$0].store) }
    for slot in Set(used) {
      let owner = cluster.place(of: slot)
      guard places.contains(owner) else { continue }
      for follower in map.placement(of: slot).followers.map({ Int($0.value) - 1 }) {
        for range in SlotRows.copied(slot) {
          let here = try cluster.nodes[owner].store.rows(in: range, limitBytes: .max)
          let there = try cluster.nodes[follower].store.rows(in: range, limitBytes: .max)
          #expect(here == there, "slot \(slot), \(range.table) \(range.from), node \(follower)")
          rows += here.count
        }
      }
    }
    #expect(rows > 0)
  }

  private func ask(
    _ cluster: TestCluster, _ place: Int, _ action: TokenAction,
    _ caller: TokenCaller = .admin(actor: "test")
  ) throws -> TokenReply {
    let answer = Handoff<Result<TokenReply, Fault>>()
    let node = cluster.nodes[place]
    node.tokenHost.submit(TokenRequest(caller, action), from: node.loops[1]) { answer.put($0) }
    guard case .element(let result) = answer.take(timeout: .seconds(20)) else {
      throw Fault(.deadlineExceeded)
    }
    return try result.get()
  }

  /// A tenant of that node, and its key.
  private func tenant(_ cluster: TestCluster, at place: Int) throws -> (org: String, key: String) {
    let org = (0...).lazy.map { "org\($0)" }.first {
      cluster.place(of: TenantID(org: $0).slot) == place
    }!
    let made = try ask(cluster, 0, .createTenant(org: org, withKey: true))
    guard case .tenantCreated(_, _, let key?) = made else { throw Fault(.internal) }
    return (org, key)
  }

  @Test("are the same rows as their owners', also after a follower was away")
  func same() throws {
    let cluster = try TestCluster.moving(copies: true)
    let channels = (0..<3).map { cluster.channel(at: $0, "copied\($0)-") }
    _ = try tenant(cluster, at: 1)
    func publish() throws {
      let publishers = try channels.enumerated().map { at, channel in
        try MovingPublisher(cluster.living[at % cluster.living.count], channel, "it")
      }
      try cluster.until("they publish") { publishers.allSatisfy { $0.count >= 40 } }
      for publisher in publishers { _ = publisher.finish() }
    }
    try publish()
    try compare(cluster)
    cluster.stop(2)
    let away = Array(channels.prefix(2))
    for channel in away {
      let publisher = try MovingPublisher(cluster.nodes[0], channel, "away")
      try cluster.until("it is published to") { publisher.count >= 40 }
      _ = publisher.finish()
    }
    try cluster.start(again: 2)
    try cluster.settle()
    try publish()
    try compare(cluster)
    // Slots that move keep their copies.
    let moved = channels.map {
      (slot: cluster.slot($0), to: (cluster.place(of: cluster.slot($0)) + 1) % 3)
    }
    let sent = (0..<3).map { cluster.facts($0).bytesSent }
    try cluster.ask(moved)
    try cluster.moved(moved)
    #expect((0..<3).map { cluster.facts($0).bytesSent } == sent, "followers need no pages")
    try publish()
    try compare(cluster)
  }

  @Test("let a slot move without a gap while the third node is away")
  func movedWithTwo() throws {
    let cluster = try TestCluster.moving(copies: true)
    let channel = cluster.channel(at: 0, "moved")
    let publisher = try MovingPublisher(cluster.nodes[0], channel, "it")
    cluster.stop(2)
    for place in [1, 0, 1] {
      let move = [(slot: cluster.slot(channel), to: place)]
      try cluster.ask(move)
      try cluster.moved(move)
      let count = publisher.count
      try cluster.until("it is published to") { publisher.count >= count + 20 }
    }
    let (places, refusals, open, _) = publisher.finish()
    #expect(refusals.isEmpty && open == 0 && places == Array(1...UInt64(places.count)))
  }

  @Test(
    "give shards their watermarks before any write waits, as a third node may join at any moment")
  func earlyWatermarks() throws {
    let cluster = try TestCluster.moving(2, copies: true)
    let node = cluster.nodes[0]
    #expect(node.context.awaitedQuorum == nil)
    let channel = cluster.channel(at: 0, "early")
    let publisher = try MovingPublisher(node, channel, "it")
    defer { _ = publisher.finish() }
    let slot = Int(cluster.slot(channel))
    let shard = node.plane.shards[slot % node.plane.shards.count]
    #expect(eventually { shard.loop.call { shard.engine.watermarks[slot] } ?? 0 > 0 })
  }

  @Test("are still waited for when a failover leaves a node only slots with one follower")
  func stillAwaited() throws {
    let cluster = try TestCluster.moving(copies: true)
    let copies = try #require(cluster.nodes[0].slots?.leader)
    #expect(eventually { copies.mostFollowers.value == 2 })
    var plan = ReplicaLeader.Plan()
    plan.followerCounts[0] = 1
    copies.receive(plan)
    #expect(cluster.nodes[0].context.awaitedQuorum === copies)
  }

  @Test("must answer before an owner says that it has no such key")
  func staleOwner() throws {
    let cluster = try TestCluster.moving(copies: true)
    let (org, _) = try tenant(cluster, at: 0)
    guard case .keys(let keys) = try ask(cluster, 0, .listKeys(org: org)) else {
      throw Fault(.internal)
    }
    var letters = Array(keys[0].id)
    letters[20] = letters[20] == "a" ? "b" : "a"
    let revocation = TokenAction.revokeKey(id: String(letters))
    #expect(#expect(throws: Fault.self) { try cluster.admin(0, revocation) }?.code == .notFound)
    for place in [1, 2] { cluster.stop(place) }
    #expect(#expect(throws: Fault.self) { try cluster.admin(0, revocation) }?.code == .unavailable)
  }

  @Test("must have answered lately for an owner to sign a token")
  func signIns() throws {
    let cluster = try TestCluster.moving(3, ["--set", "cluster.failover_after=60s"], copies: true)
    let (_, key) = try tenant(cluster, at: 0)
    func signIn() -> Result<TokenReply, Fault> {
      cluster.ask(0, .bearer(key, peer: "10.0.0.9"), .issueToken(ttlSeconds: nil, scope: nil))
    }
    let clock = cluster.nodes[0].context.clock
    // The first sign-in also stores the key's time of use.
    _ = try signIn().get()
    let leaseEnds = clock.read().monotonic + SignInLeases.longestTerm
    _ = try signIn().get()
    for place in [1, 2] { cluster.stop(place) }
    let stopped = clock.read().monotonic
    if stopped + .seconds(1) < leaseEnds { #expect(signIn().fault == nil) }
    try awaitThat { clock.read().monotonic > stopped + SignInLeases.longestTerm }
    #expect(signIn().fault?.code == .unavailable)
  }

  @Test("must have a revocation before its repetition is answered")
  func repeated() throws {
    let cluster = try TestCluster.moving(copies: true)
    let (org, _) = try tenant(cluster, at: 0)
    guard case .keys(let keys) = try ask(cluster, 0, .listKeys(org: org)) else {
      throw Fault(.internal)
    }
    for place in [1, 2] { cluster.stop(place) }
    let node = cluster.nodes[0]
    let answers = Handoff<Result<TokenReply, Fault>>()
    for _ in 0..<2 {
      let request = TokenRequest(.admin(actor: "test"), .revokeKey(id: keys[0].id))
      node.tokenHost.submit(request, from: node.loops[1]) { answers.put($0) }
      try cluster.until("the key is revoked on one node") {
        guard case .keys(let now)? = try? ask(cluster, 0, .listKeys(org: org)) else { return false }
        return now[0].revoked != nil
      }
    }
    for _ in 0..<2 {
      guard case .element(.failure(let fault)) = answers.take(timeout: .seconds(60)) else {
        throw Fault(.internal, "a revocation is confirmed without a majority")
      }
      #expect(fault.code == .unavailable)
    }
  }

  @Test("end the streams of a revoked key at an heir that has not read the notice")
  func unacknowledged() throws {
    let cluster = try TestCluster.moving(2, copies: true)
    let (org, _) = try tenant(cluster, at: 1)
    guard case .keys(let keys) = try ask(cluster, 0, .listKeys(org: org)) else {
      throw Fault(.internal)
    }
    _ = try ask(cluster, 0, .revokeKey(id: keys[0].id))
    try compare(cluster)
    cluster.stop(1)
    let heir = cluster.nodes[0]
    let slot = TenantID(org: org).slot
    let rows = try SlotRows.accounts(slot).flatMap { try heir.store.rows(in: $0, limitBytes: .max) }
    _ = heir.loops[0].call {
      _ = heir.tokenHost.cluster?.revocations.forget(NodeID(2))
      heir.shards[0].ended.keys = []
      heir.tokenHost.cluster?.holds.takeAccounts(slot, rows, after: nil)
    }
    #expect(heir.loops[0].call { heir.shards[0].ended.keys.count } == 1)
  }

  @Test("serve when their owner is given up: messages, keys and new publishes")
  func lost() throws {
    let cluster = try TestCluster.moving(copies: true)
    let channel = cluster.channel(at: 1, "kept")
    let (org, key) = try tenant(cluster, at: 1)
    let publisher = try MovingPublisher(cluster.nodes[2], channel, "it")
    try cluster.until("it is published to") { publisher.count >= 200 }
    let (places, refusals, open, _) = publisher.finish()
    #expect(refusals.isEmpty && open == 0)
    try compare(cluster)
    cluster.stop(1)
    try cluster.lose(1)
    try cluster.settle()
    try cluster.until("the slots are served") {
      cluster.living.allSatisfy { node in
        node.shards.allSatisfy { shard in
          shard.loop.call { shard.far?.routes.owner(of: cluster.slot(channel)) } == NodeID(1)
        }
      }
    }
    let reader = try TestReader(cluster.nodes[2], channel, follow: false)
    try reader.read(.max)
    #expect(reader.sequences == places)
    let next = try MovingPublisher(cluster.nodes[2], channel, "next")
    try cluster.until("it is published to again") { next.count >= 8 }
    let after = next.finish()
    #expect(after.refusals.isEmpty && after.places.allSatisfy { $0 >= Limits.lossStride })
    let whole = try TestReader(cluster.nodes[0], channel, follow: false)
    try whole.read(.max)
    #expect(whole.sequences == places + after.places)
    // The key works at the node that has the copy, and at the other.
    for place in [0, 2] {
      let found = try ask(cluster, place, .account(org: nil), .bearer(key, peer: ""))
      guard case .account(let view, _) = found else { throw Fault(.internal) }
      #expect(view.org == org)
    }
  }

  @Test("are kept when they are taken up, whoever sent them, unless something is missing")
  func settled() throws {
    let cluster = try TestCluster.moving(2, copies: true)
    let channel = cluster.channel(at: 1, "kept")
    let publisher = try MovingPublisher(cluster.nodes[0], channel, "it")
    try cluster.until("it is published to") { publisher.count >= 8 }
    _ = publisher.finish()
    try compare(cluster)
    let slot = cluster.slot(channel)
    let keeper = try #require(cluster.nodes[0].slots?.opener)
    let known = cluster.nodes[0].slots!.follower.read { $0.replicas[slot] }
    #expect(known?.state == .consistent && known?.owner == NodeID(2))
    for (state, isErased) in [
      (Replica.State.consistent, false), (.ahead, false), (.partial, true),
    ] {
      // The copy of an owner before the last one is still the best there may be.
      let copy = Replica(owner: NodeID(9), epoch: 0, state: state)
      var set = WriteSet()
      let recovery = OwnerRecovery(own: NodeID(1), disk: DiskRecord())
      let found = try keeper.adopt([slot: copy], cluster.map, by: recovery, into: &set)
      #expect(found.erased == (isErased ? [slot] : []))
      #expect(found.base.slots == [slot] && found.base.value > 0)
    }
  }
}
