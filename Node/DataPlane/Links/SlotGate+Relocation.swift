import Engine
package import NodeCore
package import SlotStore

// These functions do the shards' part of a tenant's relocation.
extension SlotGate {
  private static let notServed = Fault(.unavailable, "the slot moves to another node")

  /// Finishes what was taken for a tenant's channels in a hash slot, and then forgets them and ends their subscribers. On loop 0,
  /// once its map no longer admits these channels. `done` on the slot's shard.
  package func evict(_ rows: TenantRows, _ done: @escaping @Sendable (Fault?) -> Void) {
    links.loop.assertCurrent()
    let home = shard(of: rows.slot)
    let left = CountDown(links.node.shardCount) {
      home.evict(rows, by: home.loop.now.monotonic + .seconds(Limits.regionSurveySeconds), done)
    }
    // Each loop has the map by then, and tells the shard behind all that it has admitted by an earlier map.
    for index in links.inbox.indices {
      links.inbox[index].append(.run { $0.post(.run { _ in left.step() }, to: home.index) })
    }
    links.hasInput = true
  }

  /// Submits a write that deletes these channels, with the entries that the slot's log needs. `done` on any thread.
  package func submit(
    _ set: WriteSet, deleting ids: [ChannelID], in slot: UInt16,
    _ done: @escaping @Sendable (CommitResult) -> Void
  ) {
    let home = shard(of: slot)
    home.loop.post {
      guard home.orders(slot) else { return done(.failure(Self.notServed)) }
      var set = set
      home.engine.logDeletion(of: ids, into: &set)
      home.node.store.submit(set, synced: true, reclaims: true, on: done)
    }
  }

  /// Has the engine go on behind the copy that a substitute of this node has taken. `done` on the slot's shard.
  package func receiveCopy(
    in slot: UInt16, next: UInt64, base: UInt64, _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    let home = shard(of: slot)
    home.loop.post {
      guard home.orders(slot) else { return done(Self.notServed) }
      home.engine.receiveCopy(in: slot, next: next, base: base)
      done(nil)
    }
  }
}

extension Shard {
  fileprivate func orders(_ slot: UInt16) -> Bool {
    !isSealed && far?.routes.route(of: slot, for: .sessions) == .here && !engine.isSealed(slot)
  }

  fileprivate func evict(
    _ rows: TenantRows, by deadline: Instant, _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    let ids = Set(
      engine.loadedChannels.filter { $0.id.slot == rows.slot && rows.includes($0.name, $0.family) }
        .map(\.id))
    if engine.areQuiet(ids) {
      for id in ids { slim.detach(id) }
      engine.evict(ids, ChannelSlots.refusal)
      runEffects()
      return done(nil)
    }
    guard loop.now.monotonic < deadline else {
      return done(Fault(.unavailable, "channels of \(rows.org) are still being written"))
    }
    loop.schedule(after: .milliseconds(1)) { [self] in evict(rows, by: deadline, done) }
  }
}
