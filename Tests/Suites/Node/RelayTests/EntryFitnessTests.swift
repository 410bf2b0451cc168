import Base
import DataPlane
import Ring
import Testing

@Suite("A node's judgement of itself")
struct EntryFitnessTests {
  /// Each letter is a node and its region, in upper case if the judging node, which is in `e`, hears it.
  @Test(
    "follows the quorums of the slots and of its region",
    arguments: [
      ("EUa", EntryFitness.sound), ("EeeUUUAAA", .sound), ("EEEu", .sound), ("EUaaa", .sound),
      ("EEuu", .sound), ("Eu", .sound),
      ("Eua", .regional), ("EEuua", .regional), ("Euuu", .regional), ("EEEua", .regional),
      ("EEeuuuaaa", .regional),
      ("Eeuua", .isolated), ("Eee", .isolated), ("EEe", .unknown), ("EEee", .unknown),
      ("E", .unknown),
    ])
  func judgement(letters: String, expected: EntryFitness) throws {
    let nodes = letters.map { (region: $0.lowercased(), isHeard: $0.isUppercase) }
    let members = zip(UInt64(1)..., nodes).map {
      RingNode(id: NodeID($0), name: "n\($0)", zone: "z\($0)", region: $1.region)
    }
    var ledger = RingLedger()
    ledger.lowestVersion = .privateSlots
    try ledger.stage(members)
    try ledger.apply(version: 0)
    let heard = Set(zip(members, nodes).filter(\.1.isHeard).map(\.0.id))
    let hasQuorum = ledger.current.hasQuorum(among: heard)
    #expect(EntryFitness(region: "e", nodes: nodes, hasQuorum: hasQuorum) == expected)
  }
}
