import Base
import ClusterMessages
import Codec
import Loop
import Membership
import Report
import Ring
import Settings
import Store

// The map and the nodes come here, from the host of the metadata or from its disk: they are written
// to this disk first, and then passed on to the rest of this node.
extension ClusterHost {
  /// Takes news of the cluster from a node that may send them. False: the change does not fit the
  /// map here, the whole map is needed.
  @discardableResult
  func receive(_ state: ClusterState, from sender: NodeID) -> Bool {
    var isWhole = true
    if state.host != 0, NodeID(state.host) != host {
      host = NodeID(state.host)
      keepState()
    }
    if state.founding != 0, state.founding != founding, keeper == nil {
      founding = state.founding
      keepState()
    }
    if !state.relays.isEmpty, state.directory >= directory {
      take(state.relays, state.directory)
    }
    if !state.map.isEmpty {
      do throws(RingCodecError) {
        receive(try RingMap(state.map))
      } catch {
        node.log.error("a map that cannot be read", ["from": .of(sender), "why": .of("\(error)")])
      }
    } else if !state.change.isEmpty {
      do throws(RingCodecError) {
        receive(try newest.applying(state.change))
      } catch {
        isWhole = false
      }
    }
    return isWhole
  }

  /// A map: the newer of two wins.
  func receive(_ map: RingMap) {
    guard map.revision > newest.revision, map.slotBits == newest.slotBits else { return }
    newest = map
    keepMap()
  }

  /// Writes the newest map, then tells of it. Maps that come meanwhile are written together.
  private func keepMap() {
    if isKeeping || isSealed { return }
    isKeeping = true
    let map = newest
    var set = WriteSet()
    set.put(.meta, key: ClusterRows.mapKey, value: map.encoded)
    let loss: (slots: [UInt16], base: UInt64)?
    do throws(Fault) {
      loss = try inheritLoss(map, into: &set)
    } catch {
      return keepMapLater(error)
    }
    let stored = slots?.prepare(for: map, into: &set)
    node.store.submit(set, synced: true) { [self] result in
      loop.post { [self] in
        if case .failure(let fault) = result { return keepMapLater(fault) }
        isKeeping = false
        if let loss { plane.passLoss(of: loss.slots, .ownerGone, base: loss.base) }
        stored?()
        announce(map)
        if newest.revision > map.revision { keepMap() }
        comeBack()
      }
    }
  }

  /// Slots that a map gives to this node since an operator gave their last owner up: they begin without what that one had.
  /// Their loss is kept together with the map. Throws when it cannot be: the slots would then reuse sequences.
  private func inheritLoss(
    _ map: RingMap, into set: inout WriteSet
  ) throws(Fault) -> (slots: [UInt16], base: UInt64)? {
    let before = self.map.value
    guard before.version > 0, before.slotCount == map.slotCount else { return nil }
    let slots = (0..<UInt16(clamping: map.slotCount)).filter { slot in
      let last = before.owner(of: slot)
      return map.owner(of: slot) == own && last != own && last != .none
        && map.node(last).map { $0.state == .gone } ?? true
    }
    if slots.isEmpty { return nil }
    return (slots, try node.putLoss(of: slots, .ownerGone, into: &set))
  }

  private func keepMapLater(_ fault: Fault) {
    isKeeping = false
    node.log.error("the map cannot be kept", ["why": .of(fault)])
    if !isSealed { loop.schedule(after: .seconds(1)) { [unowned self] in keepMap() } }
  }

  /// Has this node go by the map from here on.
  func announce(_ map: RingMap) {
    let before = self.map.value
    self.map.value = map
    slots?.apply(map, since: before)
    if map.version != before.version || before.revision == 0 {
      let share = map.load(of: own)
      node.log.info(
        "a map of the ring",
        [
          "version": .of(map.version), "nodes": .of(map.nodes.count),
          "slots_here": .of(share.owned), "moving": .of(map.movingSlots.count),
        ])
    }
    if let links { node.loops[0].post { links.receive(map: map) } }
    for observer in observers { observer(map) }
    beginMembership()
    if proof.phase == .asking {
      proveAndServe()
    } else {
      standing.change { $0.isIn = true }
    }
  }

  // MARK: nodes

  private func take(_ newer: [ClusterRelay], _ revision: UInt64) {
    let isNew = revision > directory
    directory = revision
    var next: [NodeID: ClusterRelay] = [:]
    for relay in newer.prefix(Limits.clusterRelays) where relay.nodeID != 0 {
      next[NodeID(relay.nodeID)] = relay
    }
    replace(next)
    if !isNew { return }
    keepState()
    tellPeers()
  }

  /// Takes a newer list of nodes: addresses in it are newer than those in `seenMembers`, where they differ
  /// from the last list.
  func replace(_ next: [NodeID: ClusterRelay]) {
    for (id, relay) in next
    where relay.address != relays[id]?.address || relay.incarnation != relays[id]?.incarnation {
      seenMembers[id] = nil
    }
    receiveLosses(next)
    relays = next
    accepted = max(accepted, next[own]?.losses ?? 0)
    relays[own] = shown()
  }

  /// Keeps the list of nodes, for a start without the host of the metadata.
  func keepState() {
    if isSealed { return }
    var state = ClusterState()
    // A version without etcd must not take the coordinator for the host of an embedded store.
    if !usesEtcd { state.host = host.value }
    state.founding = founding
    state.relays = relays.values.sorted { $0.nodeID < $1.nodeID }.map {
      var bare = $0
      bare.load = nil
      return bare
    }
    var set = WriteSet()
    set.put(.meta, key: ClusterRows.stateKey, value: state.encoded())
    node.store.submit(set, synced: false) { [node] result in
      if case .failure(let fault) = result {
        node.log.warn("the nodes of the cluster cannot be kept", ["why": .of(fault)])
      }
    }
  }

  /// Gives calls and links the nodes' addresses. Only a node's own word on its address counts: to
  /// the host of the metadata, which has it in its list, or by membership to this node (`seenMembers`).
  func tellPeers() {
    calls.bar(Set(relays.filter { $0.value.forgotten }.keys))
    var wanted: [NodeID: HostPort] = [:]
    for (id, relay) in relays where id != own && !relay.forgotten {
      guard let address = HostPort(seenMembers[id]?.address ?? relay.address), address.isNumeric
      else {
        continue
      }
      wanted[id] = address
    }
    for (id, address) in wanted where linked[id] != address {
      calls.setAddress(id, address)
      slots?.updateCalls { $0.setAddress(id, address) }
      let name = relays[id]?.name ?? ""
      if !proof.isAside { link(id, name, address) }
    }
    for id in linked.keys where wanted[id] == nil {
      calls.remove(id)
      slots?.updateCalls { $0.remove(id) }
      if let links { node.loops[0].post { links.removePeer(id) } }
    }
    linked = wanted
    tellDetours()
  }

  private func link(_ id: NodeID, _ name: String, _ address: HostPort) {
    guard let links else { return }
    let address = detoured[id]?.address ?? address
    let endpoint = Endpoint.tcp(host: address.host, port: address.port)
    node.loops[0].post { links.setPeer(id, name: name, endpoint: endpoint) }
  }

  /// Links to all nodes that are known.
  func linkPeers() {
    for (id, address) in linked { link(id, relays[id]?.name ?? "", address) }
  }
}
