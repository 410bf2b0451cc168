/// Walks through every history of two rounds. A round is some writes, a fate for each of the three nodes, and the recovery.
/// After the second round the nodes that are down return one by one, with a write before each.
struct RecoverySearch {
  enum Scope {
    /// No backups, and a quorum is always the owner with one follower.
    case routine
    /// All fates and writes. The second round also strikes after each step of the first recovery.
    case full
  }

  /// The followers that get an acknowledged message, and then one that is not acknowledged; nil: there is no such message.
  private struct Writes {
    var acknowledged: [Int]?
    var unacknowledged: [Int]?
  }

  private struct Round: CustomStringConvertible {
    var writes: Writes
    var fates: [RecoveryFate]
    /// The steps of the recovery after which the next round strikes; nil: all.
    var steps: Int?

    var description: String {
      let parts: [String?] = [
        writes.acknowledged.map { "acknowledged with \($0)" },
        writes.unacknowledged.map { "unacknowledged to \($0)" },
        fates.map { "\($0)" }.joined(separator: " "), steps.map { "cut short after \($0) steps" },
      ]
      return parts.compactMap(\.self).joined(separator: ", ")
    }
  }

  private(set) var histories = 0
  /// The first history with each violation. Node 0 is the first owner.
  private(set) var violations: [RecoveryViolation: String] = [:]
  private let origin: RecoveryWorld
  private let scope: Scope
  private let fates: [RecoveryFate]

  init(_ scope: Scope, isSynced: Bool, plant: RecoveryPlant? = nil) {
    origin = RecoveryWorld(isSynced: isSynced, plant: plant)
    self.scope = scope
    fates = RecoveryFate.allCases.filter { scope == .full || $0 != .restored }
  }

  /// Ends early once a history has the violation `wanted`.
  mutating func run(until wanted: RecoveryViolation? = nil) {
    var seen: Set<Int> = []
    var starts: [(RecoveryWorld, Round)] = []
    forEachRound(1, from: origin) { world, round in
      var cut = round
      var between: [(RecoveryWorld, Round)] = []
      world.settle { state in
        cut.steps = (cut.steps ?? 0) + 1
        if scope == .full { between.append((state, cut)) }
      }
      starts += ([(world, round)] + between).filter { seen.insert($0.0.fingerprint).inserted }
    }
    for (world, first) in starts { note(world, after: [first]) }
    for (start, first) in starts.reversed() where start.oracle.violation == nil {
      if let wanted, violations[wanted] != nil { return }
      let search = self
      search.forEachRound(2, from: start) { world, second in
        Self.finish(&world)
        histories += 1
        note(world, after: [first, second])
      }
    }
  }

  private mutating func note(_ world: RecoveryWorld, after rounds: @autoclosure () -> [Round]) {
    guard let violation = world.oracle.violation, violations[violation] == nil else { return }
    violations[violation] = rounds().map(\.description).joined(separator: "; then ")
  }

  /// Visits the world after each choice of writes and fates.
  private func forEachRound(
    _ number: Int, from start: RecoveryWorld, _ visit: (inout RecoveryWorld, Round) -> Void
  ) {
    for writes in writes(inRound: number, reaching: start.reachable) {
      var written = start
      if let some = writes.acknowledged {
        written.publish(2 * number, to: some, isAcknowledged: true)
      }
      if let some = writes.unacknowledged {
        written.publish(2 * number + 1, to: some, isAcknowledged: false)
      }
      let struck = written.nodes.indices.map { index in
        fates.map { fate in
          var node = written.nodes[index]
          node.suffer(
            fate, snapshot: origin.nodes[index].disk, backup: start.nodes[index].disk,
            isSynced: start.isSynced, run: UInt64(number + 1))
          return node
        }
      }
      let count = fates.count
      for choice in 0..<count * count * count {
        let picks = [choice / count / count, choice / count % count, choice % count]
        var world = written
        for (index, pick) in picks.enumerated() {
          world.replace(index, with: struck[index][pick], after: fates[pick])
        }
        visit(&world, Round(writes: writes, fates: picks.map { fates[$0] }))
      }
    }
  }

  /// Each quorum acknowledges a message. The next one gets as far as the owner, or as one follower of that quorum.
  private func writes(inRound number: Int, reaching followers: [Int]) -> [Writes] {
    if scope == .routine, !followers.isEmpty {
      // Before the first round the two followers are alike.
      return followers.prefix(number).map { Writes(acknowledged: [$0], unacknowledged: [$0]) }
    }
    let quorums = followers.map { [$0] } + (followers.count > 1 ? [followers] : [])
    return [Writes()]
      + quorums.flatMap { quorum in
        ([nil, []] + quorum.map { [$0] }).map { Writes(acknowledged: quorum, unacknowledged: $0) }
      }
  }

  private static func finish(_ world: inout RecoveryWorld) {
    world.settle()
    for index in world.nodes.indices where world.nodes[index].status == .down {
      let followers = world.reachable
      if !followers.isEmpty { world.publish(10 + index, to: followers, isAcknowledged: true) }
      var node = world.nodes[index]
      node.suffer(
        .crashed, snapshot: node.disk, backup: node.disk, isSynced: world.isSynced, run: 4)
      world.replace(index, with: node, after: .crashed)
      world.settle()
    }
  }
}
