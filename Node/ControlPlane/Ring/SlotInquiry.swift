import ClusterMessages
import DataPlane
import Digest
import Engine
import NodeCore
import PeerRpc
import SlotStore
import Token

/// Asks the nodes what they have of slots, before the ring changes; and answers such questions.
final class SlotInquiry: ClusterPart, @unchecked Sendable {
  private unowned let roster: Roster

  init(_ local: LocalNode, roster: Roster) {
    self.roster = roster
    super.init(local)
  }

  /// Before the node listens for others.
  func serveCalls() {
    local.serve(ClusterService.names) { [unowned self] request, _, reply throws(Fault) in
      names(in: Set(try SlotList.read(request.slots))) { reply(.success($0)) }
    }
  }

  /// Names that this node knows in these slots, without those of lanes. `done` from any thread.
  private func names(
    in slots: Set<UInt16>, _ done: @escaping @Sendable (ClusterNamesResponse) -> Void
  ) {
    let node = node
    let plane = plane
    node.store.read { store in
      let found = FoundNames(slots, node.regions.value)
      found.look(into: store)
      let left = CountDown(node.shardCount) { done(found.response) }
      for shard in plane.shards {
        shard.loop.post {
          for name in shard.far?.channelNames ?? [] { found.add(channel: name) }
          shard.sessions.forEach { found.add(org: $0.principal.org) }
          left.step()
        }
      }
    }
  }

  /// Names that any node knows, and the nodes that did not say. `done` on the cluster's loop.
  func gatherNames(
    in slots: [UInt16], _ done: @escaping (ClusterNamesResponse, _ silent: [NodeID]) -> Void
  ) {
    let request = ClusterNamesRequest(slots: SlotList.write(slots))
    gather(roster.linked.keys.sorted() + [own]) { id, end in
      calls.ask(id, ClusterService.names, request, timeout: .seconds(2)) {
        end((id, try? $0.get()))
      }
    } then: { (answers: [(NodeID, ClusterNamesResponse?)]) in
      let found = answers.compactMap(\.1)
      let names = ClusterNamesResponse(
        channels: Set(found.flatMap(\.channels).map { ExactText($0) }).sorted().map(\.text),
        tenants: Set(found.flatMap(\.tenants)).sorted())
      done(names, answers.filter { $1 == nil }.map(\.0))
    }
  }

  /// Bytes that the plan's hand-overs copy, and the nodes that did not say how much theirs are. On the cluster's loop.
  func weigh(_ plan: RingPlan, _ done: @escaping (UInt64, [NodeID]) -> Void) {
    gather(Dictionary(grouping: plan.moves, by: \.from)) { source, end in
      calls.ask(source.key, .weigh, SlotList.write(source.value.map(\.slot)), timeout: .seconds(2))
      { [id = source.key] in
        end((id, (try? $0.get()).flatMap { $0.count == 8 ? UInt64(bigEndianBytes: $0) : nil }))
      }
    } then: { (answers: [(NodeID, UInt64?)]) in
      done(answers.reduce(0) { $0 &+ ($1.1 ?? 0) }, answers.filter { $1 == nil }.map(\.0).sorted())
    }
  }
}

/// Names in some slots, from several threads.
private final class FoundNames: Sendable {
  private struct Names {
    var channels: Set<ExactText> = []
    var orgs: Set<String> = []
  }
  private let slots: Set<UInt16>
  private let regions: RingRegions
  private let names = Guarded(Names())
  init(_ slots: Set<UInt16>, _ regions: RingRegions) {
    self.slots = slots
    self.regions = regions
  }

  func add(channel name: String) {
    guard let (id, name, _) = ChannelInventory.identity(name, by: regions) else { return }
    if slots.contains(id.slot), QueueName(log: name)?.lane == nil {
      names.change {
        if $0.channels.count < Limits.lostNames { $0.channels.insert(ExactText(name)) }
      }
    }
    // A SLIM name is kept as hashes: whose it is nobody can say.
    if let org = ChannelName(stored: name)?.org { add(org: org) }
  }

  func add(org: String) {
    let tenant = TenantID(org: org)
    guard !org.isEmpty, slots.contains(regions.accountSlot(of: tenant, hashed: tenant.slot)) else {
      return
    }
    names.change { if $0.orgs.count < Limits.lostNames { $0.orgs.insert(org) } }
  }

  func look(into store: Store) {
    let channels = [StateKind.name]
    try? unsafe store.scan(.state, from: channels, to: [StateKind.name + 1]) { key, value in
      if let (_, name, _) = unsafe ChannelInventory.name(key, value) { add(channel: name) }
      return true
    }
    let grants = [GrantRow.kind]
    try? unsafe store.scan(.state, from: grants, to: [GrantRow.kind + 1]) { _, value in
      add(org: unsafe String(decoding: value, as: UTF8.self))
      return true
    }
  }

  var response: ClusterNamesResponse {
    let found = names.value
    return ClusterNamesResponse(
      channels: found.channels.sorted().map(\.text), tenants: found.orgs.sorted())
  }
}
