import Base
import Seeded
import Testing

@testable import ManagedTls

/// The world runs rosters with made-up keys. Messages are late, repeated or lost, and a node crashes between any two steps.
private struct World {
  struct Node {
    var disk: KeyRoster
    /// Handshakes use this roster's CAs.
    var loaded: KeyRoster
  }

  var random: SimRandom
  var nodes: [Node]
  var mail: [(from: Int, to: Int, roster: KeyRoster)] = []
  var evicted: Set<Int> = []
  /// The table has the nodes that must never get each CA.
  var barred: [[UInt8]: [Int]] = [:]
  var marks: Set<String> = []
  var live: [Int] { nodes.indices.filter { !evicted.contains($0) } }

  static func id(_ n: Int) -> NodeID { NodeID(UInt64(n + 1)) }
  static func member(_ n: Int) -> KeyRoster.Member {
    KeyRoster.Member(unchecked: [UInt8(n)], node: id(n), name: "n\(n)", hosts: ["h\(n)"])
  }

  static let first: KeyRoster = KeyRoster(
    cluster: "c", certificateLife: .minutes(3), members: [member(0)],
    caList: [.init(stage: .init(generation: 1, fingerprint: [0], phase: .sole), evictions: 0)])

  init(seed: UInt64) {
    random = SimRandom(seed: seed)
    nodes = [Node(disk: Self.first, loaded: Self.first)]
  }

  mutating func step() throws {
    let n: Int = random.below(nodes.count)
    let other: Int = random.below(nodes.count)
    let roster: KeyRoster = nodes[n].disk
    switch random.below(40) {
    case 0 where nodes.count < 5 && !evicted.contains(n):
      try nodes[n].disk.admit(Self.member(nodes.count))
      nodes.append(Node(disk: nodes[n].disk, loaded: nodes[n].disk))
      if roster.isReplacingCA { marks.insert("join during a replacement") }
    case 1
    where live.count > 2 && n != other && !evicted.contains(n)
      && live.allSatisfy { nodes[$0].disk.members.count == nodes.count }:
      try nodes[n].disk.evict("n\(other)", at: Self.id(n))
      evicted.insert(other)
      if roster.isReplacingCA { marks.insert("eviction during a replacement") }
    case 2...4 where roster.caList.count == 1:
      let stage = KeyRoster.Stage(
        generation: roster.stage.generation + 1, fingerprint: random.bytes(8))
      nodes[n].disk.propose(.init(stage: stage, evictions: UInt32(roster.evictions)))
      barred[stage.fingerprint] = roster.members.filter { $0.status == .evicted }.map {
        Int($0.key[0])
      }
    case 5:
      mail.removeAll { $0.to == n }
      nodes[n].loaded = roster
    case 6...11: nodes[n].loaded = roster
    case 12...18: acknowledge(n)
    case 19...27 where roster.admits(node: Self.id(other)): mail.append((n, other, roster))
    case 28... where !mail.isEmpty:
      let at: Int = random.below(mail.count)
      let letter = random.oneIn(5) ? mail[at] : mail.remove(at: at)
      try? nodes[letter.to].disk.merge(letter.roster, from: Self.id(letter.from))
    default: break
    }
    if roster.caList.count(where: { $0.stage.generation == roster.stage.generation }) > 1 {
      marks.insert("two proposals")
    }
    if roster.stage.generation > 3, nodes.count > 2 { marks.insert("several replacements") }
  }

  mutating func acknowledge(_ n: Int) {
    let stage: KeyRoster.Stage = nodes[n].loaded.stage
    nodes[n].disk.acknowledge(stage, by: [UInt8(n)])
  }

  var allCanLink: Bool {
    let states: [KeyRoster] = live.flatMap { [nodes[$0].loaded, nodes[$0].disk] }
    return Set(states.map(\.caFingerprint)).allSatisfy { signer in
      states.allSatisfy { $0.caList.contains { $0.stage.fingerprint == signer } }
    }
  }

  var hasLeaked: Bool {
    evicted.contains { n in
      nodes[n].disk.caList.contains { barred[$0.stage.fingerprint]?.contains(n) == true }
    }
  }

  mutating func heal() {
    for _ in 0..<8 {
      for n in live {
        nodes[n].loaded = nodes[n].disk
        acknowledge(n)
        let roster: KeyRoster = nodes[n].disk
        for other in live { try? nodes[other].disk.merge(roster, from: Self.id(n)) }
      }
    }
  }
}

struct KeyRosterTests {
  @Test("Nodes can link at every moment, evicted ones get no new CA, and all rosters converge")
  func seeded() throws {
    var marks: Set<String> = []
    for seed in UInt64(1)...60 {
      var world = World(seed: seed)
      for step in 0..<800 {
        try world.step()
        if !world.allCanLink || world.hasLeaked {
          Issue.record("seed \(seed), step \(step): leaked \(world.hasLeaked)")
          return
        }
      }
      world.heal()
      let agreed: KeyRoster = world.nodes[world.live[0]].disk
      #expect(world.live.allSatisfy { world.nodes[$0].disk == agreed }, "seed \(seed)")
      // An eviction is lost if its only witness is evicted too, and the command then reports it as unconfirmed.
      if agreed.evictions == world.evicted.count { #expect(!agreed.isReplacingCA, "seed \(seed)") }
      marks.formUnion(world.marks)
    }
    #expect(marks.count == 4, "\(marks)")
  }

  @Test("An eviction survives merges and joins, and the evicted node's roster is refused")
  func eviction() throws {
    var roster: KeyRoster = World.first
    for n in 1...2 { try roster.admit(World.member(n)) }
    let stale: KeyRoster = roster
    #expect(throws: Fault.self) { try roster.evict("n0", at: World.id(0)) }
    try roster.evict("n2", at: World.id(0))
    try roster.merge(stale, from: World.id(1))
    #expect(throws: Fault.self) { try roster.merge(stale, from: World.id(2)) }
    #expect(throws: Fault.self) { try roster.admit(World.member(2), replacing: true) }
    #expect(roster.admitted.map(\.name) == ["n0", "n1"] && roster.isCAExposed)
    #expect(roster.edgeHosts(of: World.member(1)) == ["h1", "h0", "h2"])
  }

  @Test("A node cannot rename itself, hide a key under another's id, or use up the generations")
  func falseRosters() throws {
    var roster: KeyRoster = World.first
    try roster.admit(World.member(1))
    var sent: KeyRoster = roster
    sent.members[1].name = "other"
    sent.members.append(.init(unchecked: [9], node: World.id(0), name: "n1", hosts: []))
    try roster.merge(sent, from: World.id(1))
    sent.caList[0].stage.generation = .max
    #expect(throws: Fault.self) { try roster.merge(sent, from: World.id(1)) }
    try roster.evict("n1", at: World.id(0))
    roster.acknowledge(roster.stage, by: [0])
    #expect(roster.admitted.map(\.key) == [[0]])
  }

  @Test("A starting node believes the majority, whichever node is stolen", arguments: 1...3)
  func answersAtStart(stolen: Int) throws {
    var roster: KeyRoster = World.first
    for n in 1...3 { try roster.admit(World.member(n)) }
    var honest: KeyRoster = roster
    try honest.evict("n\(stolen)", at: World.id(0))
    var revenge: KeyRoster = roster
    for n in 1...3 where n != stolen { try revenge.evict("n\(n)", at: World.id(stolen)) }
    #expect(!revenge.hasEvictions(of: honest) && honest.hasEvictions(of: roster))
    let answers = (1...3).map { (World.id($0), $0 == stolen ? revenge : honest) }
    roster.merge(answers: Dictionary(uniqueKeysWithValues: answers))
    #expect(roster.evictedNodes == [World.id(stolen)])
  }

  @Test("Of two machines that two nodes admit under one name, one keeps it", arguments: [0, 1])
  func oneName(winner: Int) throws {
    var base: KeyRoster = World.first
    try base.admit(World.member(1))
    let machines: [KeyRoster.Member] = (5...6).map {
      KeyRoster.Member(unchecked: [UInt8($0)], node: World.id($0), name: "twin", hosts: [])
    }
    var sponsors: [KeyRoster] = [base, base]
    for n in 0...1 { try sponsors[n].admit(machines[n]) }
    for n in 0...1 { try sponsors[n].merge(sponsors[1 - n], from: World.id(1 - n)) }
    // The higher key wins only as a node of the ring.
    let inRing: Set<NodeID> = winner == 1 ? [machines[1].node] : []
    let refused = (0...1).filter {
      sponsors[$0].withdrawIfNameIsTaken(machines[$0], inRing: inRing)
    }
    try sponsors[0].merge(sponsors[1], from: World.id(1))
    #expect(refused == [1 - winner] && sponsors[0].evictions == 0)
    #expect(sponsors[0].admitted.filter { $0.name == "twin" }.map(\.key) == [machines[winner].key])
  }

  @Test("A second key for a node requires a replacement, which bars the first")
  func replacement() throws {
    var roster: KeyRoster = World.first
    var again: KeyRoster.Member = World.member(0)
    again.key = [9]
    #expect(throws: Fault.self) { try roster.admit(again) }
    try roster.admit(again, replacing: true)
    #expect(roster.admitted.map(\.key) == [[9]] && roster.evictions == 0)
  }
}
