import AdminMessages
import Console
import DataPlane
import NodeCore

/// Visits the skills of this node in slices, each as the sum of its main queue and its lanes here. It loads no queue, and
/// skips the unloaded ones that are empty. Only the rows of lanes are held in memory.
struct SkillWalk: Sendable {
  unowned let node: any OperatedNode
  /// Chooses the queues that are worth their figures.
  let isWanted: @Sendable (QueueView) -> Bool
  /// Runs on any loop, but on one at a time.
  let visit: @Sendable (AdminQueue) -> Void
  private let lanes: Guarded<[QueueName: [AdminQueue]]> = Guarded([:])

  /// `done` runs on loop 0.
  func run(_ done: @escaping @Sendable () -> Void) {
    node.visitShards(collectLanes) {
      node.visitShards(visitMainQueues) {
        node.loops[0].visitInSlices(lanes.value.values[...], visitSum, then: done)
      }
    }
  }

  private func collectLanes(of shard: Shard, _ done: @escaping @Sendable () -> Void) {
    guard shard.queues.census.lanes > 0 else { return done() }
    let collect: (QueueView) -> Void = { view in
      guard view.name.lane != nil, isWanted(view) else { return }
      let row: AdminQueue = QueueAdmin(node: node).describe(view, of: shard.queues)
      lanes.change { $0[view.name.main, default: []].append(row) }
    }
    shard.queues.survey(visit: collect, done: done)
  }

  private func visitMainQueues(of shard: Shard, _ done: @escaping @Sendable () -> Void) {
    let join: (QueueView) -> Void = { view in
      guard view.name.lane == nil else { return }
      var rows: [AdminQueue] = []
      lanes.change { rows = $0.removeValue(forKey: view.name) ?? [] }
      guard !rows.isEmpty || isWanted(view) else { return }
      visitSum(of: rows + [QueueAdmin(node: node).describe(view, of: shard.queues)])
    }
    shard.queues.survey(visit: join, done: done)
  }

  private func visitSum(of rows: [AdminQueue]) {
    for skill in rows.totalsBySkill { visit(skill) }
  }
}

extension OperatedNode {
  /// Runs `work` on one shard's loop after the other, so that no loop waits for a lock that another holds. `done` runs on loop 0.
  func visitShards(
    from index: Int = 0,
    _ work: @escaping @Sendable (Shard, _ next: @escaping @Sendable () -> Void) -> Void,
    then done: @escaping @Sendable () -> Void
  ) {
    guard index < shardCount else { return loops[0].post(done) }
    loops[index].post { [self] in
      work(shards[index]) { self.visitShards(from: index + 1, work, then: done) }
    }
  }
}

extension EventLoop {
  /// A few milliseconds of diagnoses.
  private static let sliceItems: Int = 128

  /// Visits a few of the items in each turn. On the loop.
  func visitInSlices<Items: Collection & Sendable>(
    _ items: Items, _ visit: @escaping @Sendable (Items.Element) -> Void,
    then done: @escaping @Sendable () -> Void
  ) where Items.SubSequence == Items {
    for item in items.prefix(Self.sliceItems) { visit(item) }
    let rest: Items = items.dropFirst(Self.sliceItems)
    if rest.isEmpty { return done() }
    post { self.visitInSlices(rest, visit, then: done) }
  }
}
