import Base
import Testing

@testable import DataPlane

@Suite("Whether a node is cut off from a queue's owner") struct PeerContactTests {
  @Test(
    "A node that hears its region keeps its agents while a far region is silent",
    arguments: [
      ([4, 5, 6], true, true), ([3, 4, 5, 6], true, true), ([2, 3, 4, 5, 6], true, false),
      ([4, 5, 6], false, true), ([4], false, false),
    ])
  func farRegion(silent: [Int], hasDetours: Bool, isShared: Bool) {
    let nodes = [NodeID(1), NodeID(2), NodeID(3), NodeID(4), NodeID(5), NodeID(6)]
    let regions = Dictionary(
      uniqueKeysWithValues: zip(nodes, ["eu", "eu", "eu", "us", "us", "us"]))
    let contact = PeerContact(peerCount: 5, silent: Set(silent.map { nodes[$0 - 1] }))
    func shares(_ regions: [NodeID: String]) -> Bool {
      contact.sharesFault(
        withRegion: "eu", owner: NodeID(4), regions: regions, hasDetours: hasDetours)
    }
    #expect(shares(regions) == isShared)
    #expect(!shares(regions.mapValues { _ in "eu" }))
  }

  @Test(
    "A silent owner is down while a majority of the other nodes is heard",
    arguments: [
      (1, [1], false), (2, [1], false), (2, [2], false), (2, [1, 2], true), (4, [1, 2], false),
      (4, [1, 2, 3], true), (4, [2, 3, 4], false),
    ] as [(Int, [UInt64], Bool)])
  func majority(peers: Int, silent: [UInt64], isCutOff: Bool) {
    let contact = PeerContact(peerCount: peers, silent: Set(silent.map { NodeID($0) }))
    #expect(contact.isCutOff(from: NodeID(1), hasDetours: true) == isCutOff)
  }

  @Test(
    "Half of a cluster lets its clients go once the owner is lost",
    arguments: [(1, [1], true), (3, [1, 2], true), (2, [1], false)] as [(Int, [UInt64], Bool)])
  func evenSplit(peers: Int, lost: [UInt64], isCutOff: Bool) {
    let nodes = Set(lost.map { NodeID($0) })
    let contact = PeerContact(peerCount: peers, silent: nodes, lost: nodes)
    #expect(contact.isCutOff(from: NodeID(1), hasDetours: true) == isCutOff)
  }

  @Test("Without detours another node may reach a silent owner") func withoutDetours() {
    let contact = PeerContact(peerCount: 2, silent: [NodeID(1)])
    #expect(contact.isCutOff(from: NodeID(1), hasDetours: false))
  }
}
