import AdminMessages
import Base
import ClusterMessages
import Codec
import FoundationEssentials
import Grpc
import Report
import Testing

@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import Ring
@testable import SlotStore

@Suite("Data directories that prove whose they are", .timeLimit(.minutes(10)), .serialized)
struct DirectoryProofTests {
  typealias Directory = ClusterDataDirectory

  struct Row: CustomTestStringConvertible {
    var testDescription: String
    var known: Directory
    var shown: Directory
    var doubt: DirectoryDoubt
  }

  static let known = Directory(id: 7, start: 5, run: 50, found: 100, synced: 180)

  static let rows = [
    Row(
      testDescription: "the same start again", known: known,
      shown: Directory(id: 7, start: 5, run: 50, found: 100, synced: 190), doubt: .unspecified),
    Row(
      testDescription: "the next start, with all that was on disk", known: known,
      shown: Directory(id: 7, start: 6, run: 60, found: 180, synced: 180), doubt: .unspecified),
    Row(
      testDescription: "a copy from before the last writes", known: known,
      shown: Directory(id: 7, start: 6, run: 60, found: 179, synced: 179), doubt: .old),
    Row(
      testDescription: "a copy from before the last start", known: known,
      shown: Directory(id: 7, start: 4, run: 60, found: 500, synced: 500), doubt: .old),
    Row(
      testDescription: "a copy beside the original", known: known,
      shown: Directory(id: 7, start: 5, run: 60, found: 180, synced: 180), doubt: .copy),
    Row(
      testDescription: "an empty directory", known: known,
      shown: Directory(id: 8, start: 1, run: 60, isNew: true), doubt: .new),
    Row(
      testDescription: "another directory", known: known,
      shown: Directory(id: 8, start: 9, run: 60, found: 900, synced: 900), doubt: .other),
    Row(
      testDescription: "the first one behind an accepted loss", known: .awaited(losses: 1),
      shown: Directory(id: 8, start: 1, run: 60, losses: 1), doubt: .unspecified),
    Row(
      testDescription: "the lost disk, found again behind an accepted loss",
      known: Directory(id: 8, start: 1, run: 60, losses: 1),
      shown: Directory(id: 7, start: 6, run: 70, found: 180, synced: 180), doubt: .other),
    Row(
      testDescription: "one from before there were ids, trusted once",
      known: Directory(id: Directory.unnamed),
      shown: Directory(id: 8, start: 1, run: 60, found: 9, synced: 9), doubt: .unspecified),
    Row(
      testDescription: "an empty one where there was one from before ids",
      known: Directory(id: Directory.unnamed),
      shown: Directory(id: 8, start: 2, run: 60, isNew: true), doubt: .new),
  ]

  @Test("What is known of a node's directory tells the right one from others", arguments: rows)
  func doubts(_ row: Row) {
    #expect(row.known.doubt(of: row.shown) == row.doubt)
  }

  @Test("A witness adopts only the doubt that it may have forgotten, by the words on the wire")
  func reportedDoubt() {
    #expect(ClusterRelay(held: "reworded", doubt: .old).reportedDoubt == .old)
    #expect(ClusterRelay(held: "an old copy of its data directory").reportedDoubt == .old)
    for held in ["", DirectoryDoubt.new.word, DirectoryDoubt.copy.word, DirectoryDoubt.other.word] {
      #expect(ClusterRelay(held: held).reportedDoubt == nil)
    }
  }

  @Test("Who has heard of the latest accepted loss knows best")
  func verdicts() {
    let own = Directory(id: 8, start: 1, run: 60, isNew: true)
    func word(_ doubt: DirectoryDoubt, _ known: Directory?) -> DirectoryWord {
      DirectoryWord(doubt: doubt, known: known, by: "n1")
    }
    let late = word(.new, DirectoryProofTests.known)
    #expect(DirectoryVerdict(own, []) == .proved)
    #expect(DirectoryVerdict(own, [word(.unspecified, nil)]) == .proved)
    #expect(DirectoryVerdict(own, [late]) == .held(DirectoryHold(doubt: .new, by: "n1")))
    #expect(
      DirectoryVerdict(own, [late, word(.new, .awaited(losses: 2))]) == .accepted(losses: 2))
    let taken = word(.new, Directory(id: 9, start: 1, run: 1, losses: 2))
    #expect(
      DirectoryVerdict(own, [word(.new, .awaited(losses: 2)), taken])
        == .held(DirectoryHold(doubt: .new, by: "n1")))
  }

  private func replace(_ name: String, at node: NodeHost) throws -> AdminReplaceNodeResponse {
    try ask(
      node, AdminService.replaceNode, AdminReplaceNodeRequest(node: name, allowLoss: true))
  }

  /// Stops the node, and starts it with its address and an empty directory.
  private func lose(_ number: UInt64, _ node: NodeHost, _ cluster: TestCluster) throws -> NodeHost {
    let place = node.addresses.cluster
    node.drain()
    let data = "\(cluster.folder.path)/n\(number)"
    try FileManager.default.moveItem(atPath: data, toPath: data + ".lost")
    return try cluster.start(number, cluster: place, ["--set", "cluster.found_after=20s"])
  }

  @Test("A node on an empty disk gets back what was agreed on, and serves when an operator says so")
  func empty() throws {
    let cluster = try TestCluster()
    var nodes = try cluster.three()
    defer { for node in nodes { node.drain() } }
    let map = nodes[0].cluster!.map.value
    // The host of the metadata, then another one.
    for number in [1, 3] {
      let at = number - 1
      nodes[at] = try lose(UInt64(number), nodes[at], cluster)
      let lost = nodes[at]
      try awaitThat { lost.readiness.isHeld }
      #expect(lost.cluster!.map.value.nodes == map.nodes)
      #expect(lost.readiness.reasons.contains { $0.contains("posthouse node replace n\(number)") })
      try awaitThat {
        let list: AdminListNodesResponse = try ask(
          nodes[1], AdminService.listNodes, AdminListNodesRequest())
        return list.nodes.contains { $0.name == "n\(number)" && $0.held.contains("new, empty") }
      }
      let answer = try replace("n\(number)", at: nodes[1])
      #expect(answer.done && answer.slots > 1_300)
      try awaitThat { lost.readiness.reasons.isEmpty }
      try cluster.agree(nodes)
    }
    // The disk that was lost is none of the cluster's any more.
    let place = nodes[2].addresses.cluster
    nodes.removeLast().drain()
    let data = "\(cluster.folder.path)/n3"
    try FileManager.default.removeItem(atPath: data)
    try FileManager.default.moveItem(atPath: data + ".lost", toPath: data)
    nodes.append(try cluster.start(3, cluster: place))
    try awaitThat { nodes[2].context.readiness.isHeld }
  }
}
