import Base
import CallSim
import ChannelMessages
import Codec
import Grpc
import RegistryMessages
import TestKit

/// Episodes in which a right ends: by a revocation that meets a failover, by its time, or with its tenant.
struct EndedRights {
  let episodes: Episodes
  unowned let world: World

  func revokeInFailover() {
    world.awaitCalm()
    let owner = world.owner(of: world.keys.slot)
    if world.random.oneIn(2) { askBothSides(of: owner) } else { fail(owner) }
    world.awaitCalm()
  }

  /// The owner of the keys loses power while it revokes one. The key's streams end although that node stays down.
  private func fail(_ owner: SimulatedNode) {
    let key = world.keys.create(usedAt: world.nodes.filter { $0 !== owner })
    sleep(.milliseconds(50))
    world.note("fault", "\(owner.name) loses power in a revocation")
    world.outcome.faults += 1
    let cut = { [self] in
      poll(.seconds(1), every: Interval(nanoseconds: 100_000)) { owner.isChangingAccounts }
      sleep(episodes.duration(upTo: 1))
      owner.powerOff(keepingWrites: !world.deployment.isSynced)
    }
    together([cut, { world.keys.revoke(key) }])
    for use in key.uses where use.stream.staysOpen(for: .seconds(3)) {
      world.fail("the revoked key \(key.id) has a stream at \(use.node.name) after a failover")
    }
    owner.start()
  }

  /// An operator makes a key at the new owner, and revokes it at the old one, which knows nothing of the failover.
  private func askBothSides(of owner: SimulatedNode) {
    if !world.random.oneIn(4) {
      world.hush(for: .seconds(5))
      sleep(.milliseconds(1_200))
    }
    episodes.announce("isolate \(owner.name), which an operator goes on asking")
    let ask = { [self] in
      world.expect("the keys fail over") { world.owner(of: world.keys.slot) !== owner }
      let key = world.keys.create(usedAt: [], at: world.owner(of: world.keys.slot))
      world.keys.revoke(key, firstAt: owner)
    }
    together([{ episodes.strike(.isolate, owner, for: .seconds(4)) }, ask])
  }

  /// A job becomes due after its only worker's credential has expired. It waits for the next worker.
  func outliveCredential() {
    world.awaitCalm()
    let tenant = SecondTenant(in: world)
    let site = tenant.site()
    let slot = world.random.pick(world.channels).slot
    let skill = PlainSkill(
      of: tenant.name, in: slot, caller: site.startAgent("caller", in: nil), in: world)
    world.note("fault", "a worker's credential expires")
    world.warnings["credentials"] = "a short-lived credential"
    // A relay that sees no certificate leaves its expiry to the worker.
    let expiring = tenant.site(lifetime: "3s", sharesKey: world.random.oneIn(2))
    skill.serve(in: expiring.startAgent("worker", in: nil))
    var choices = CallChoices(isKeyed: true)
    choices.delay = .seconds(5)
    let job = skill.start(choices)
    sleep(.seconds(7))
    if !job.starts.isEmpty { world.fail("a worker starts a call after its credential's expiry") }
    skill.serve(in: site.startAgent("worker", in: nil))
    skill.expectFirstAttempt(of: job)
  }

  /// A new tenant takes the name of a deleted one. It gets none of that tenant's messages or private registrations, and the
  /// deleted tenant's token gets nothing of the new one.
  func reuseName() {
    world.awaitCalm()
    let tenant = world.tenantName("namesake-")
    world.shell.require("tenant create \(tenant) --no-key")
    world.signIn(tenant)
    let channel = ChannelLedger(world.channelName(of: tenant), in: world)
    Publisher(channel, in: world).insist(at: world.random.pick(world.nodes))
    let former = NodeClients(in: world, as: tenant)
    if world.deployment.hasRegistry { registerPrivately(as: tenant) }

    world.note("fault", "the tenant \(tenant) is deleted, and created again")
    world.shell.require("tenant delete \(tenant) --yes")
    sleep(episodes.duration(upTo: world.random.pick([10, 2_000])))
    world.shell.insist("tenant create \(tenant) --no-key")
    world.signIn(tenant)
    if world.deployment.hasRegistry, world.nodes.contains(where: { findsPrivate(tenant, at: $0) }) {
      world.fail("a new tenant finds the private registration of a deleted one")
    }
    if reads(channel, by: NodeClients(in: world, as: tenant)) {
      channel.fail("a new tenant reads the message of a deleted one")
    }
    Publisher(ChannelLedger(channel.name, in: world), in: world).insist(
      at: world.random.pick(world.nodes))
    // With `--auth open`, everybody may read.
    if world.deployment.isManaged, reads(channel, by: former) {
      channel.fail("a deleted tenant reads its successor's message")
    }
  }

  private func reads(_ channel: ChannelLedger, by clients: NodeClients) -> Bool {
    let request = ReadRequest(channel: channel.name).encoded()
    let stream = clients.any().serverStream(ChannelService.read.path, request)
    return (try? stream.next(ReadResponse.self, timeout: .seconds(3))) != nil
  }

  private func registerPrivately(as tenant: String) {
    let request = AnycastRegisterSkillsRequest(
      peerID: "agent-of-\(tenant)", skills: [AnycastSkillInfo(skillID: "private")])
    let client = NodeClients(in: world, as: tenant, at: \.registryEndpoint).any()
    world.expect("a tenant finds its private registration") {
      _ = try? client.unary(
        RegistryService.registerPrivateSkills.path, request.encoded(), timeout: .seconds(1))
      return findsPrivate(tenant, at: world.random.pick(world.nodes))
    }
  }

  private func findsPrivate(_ tenant: String, at node: SimulatedNode) -> Bool {
    let client = NodeClients(in: world, as: tenant, at: \.registryEndpoint).client(of: node)
    defer { client.close() }
    let answer: AnycastDiscoverBySkillResponse? = try? client.unary(
      RegistryService.discoverBySkill,
      AnycastDiscoverBySkillRequest(skillID: "private", federated: true), timeout: .seconds(1))
    return answer?.agents.isEmpty == false
  }
}
