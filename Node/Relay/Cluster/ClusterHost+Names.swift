import Base
import ClusterMessages
import Codec
import Digest
import Engine
import Loop
import Ring
import Store
import Token

// Names that nodes know in slots whose disk is lost: the channels that their sessions use there,
// the tenants of channels that they have themselves, and the tenants that were granted some.
extension ClusterHost {
  /// Names that this node knows in these slots. `done` from any thread.
  func names(
    in slots: Set<UInt16>, _ done: @escaping @Sendable (ClusterNamesResponse) -> Void
  ) {
    let (node, plane) = (node, plane)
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
    let request = ClusterNamesRequest(slots: SlotList.write(slots)).encoded()
    let asked = linked.keys.sorted() + [own]
    let gathering = NameGathering(left: asked.count, done)
    for peer in asked {
      calls.ask(peer, "Names", request, timeout: .seconds(2)) { result in
        let names = (try? result.get()).flatMap { try? ClusterNamesResponse(decoding: $0) }
        gathering.receive(names, peer)
      }
    }
  }
}

/// Names in some slots, from several threads.
private final class FoundNames: Sendable {
  private struct Names {
    var channels: Set<String> = []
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
    if slots.contains(id.slot) {
      names.change { if $0.channels.count < Limits.lostNames { $0.channels.insert(name) } }
    }
    // A SLIM name is kept as hashes: whose it is nobody can say.
    if let org = ChannelName(name)?.org { add(org: org) }
  }

  func add(org: String) {
    guard !org.isEmpty, slots.contains(TenantID(org: org).slot) else { return }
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
    return ClusterNamesResponse(channels: found.channels.sorted(), tenants: found.orgs.sorted())
  }
}

/// Waits for every node's names. On the cluster's loop.
private final class NameGathering: @unchecked Sendable {
  private var left: Int
  private var channels: Set<String> = []
  private var tenants: Set<String> = []
  private var silent: [NodeID] = []
  private let done: (ClusterNamesResponse, [NodeID]) -> Void

  init(left: Int, _ done: @escaping (ClusterNamesResponse, [NodeID]) -> Void) {
    self.left = left
    self.done = done
  }

  func receive(_ names: ClusterNamesResponse?, _ peer: NodeID) {
    if let names {
      channels.formUnion(names.channels)
      tenants.formUnion(names.tenants)
    } else {
      silent.append(peer)
    }
    left -= 1
    if left > 0 { return }
    done(ClusterNamesResponse(channels: channels.sorted(), tenants: tenants.sorted()), silent)
  }
}
