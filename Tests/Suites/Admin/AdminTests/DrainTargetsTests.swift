import AdminMessages
import Base
import Codec
import Testing

@testable import Control

@Suite("A drain that could not finish is refused", .timeLimit(.minutes(10)))
struct DrainTargetsTests {
  private var nodes: [AdminClusterNode] = (1...3).map {
    AdminClusterNode(
      nodeID: "\($0)", name: "n\($0)", weight: 100, member: "alive", ring: "serving", owned: 9)
  }
  private var reports: [AdminNodeReport] = []

  /// Returns the error, or nil if the drain has begun.
  private func refusal(ofDraining name: String) -> String? {
    let shell: Shell = Shell { [nodes, reports] path, _ in
      switch path {
      case AdminService.listNodes.path: [AdminListNodesResponse(nodes: nodes).encoded()]
      case AdminService.getReports.path: [AdminGetReportsResponse(reports: reports).encoded()]
      default: [[]]
      }
    }
    let code: ExitCode = shell.run("node drain \(name)")
    let hasBegun: Bool = shell.link.asked.contains { $0.path == AdminService.stageRing.path }
    #expect(code == (hasBegun ? .done : .conflict))
    return hasBegun ? nil : shell.terminal.error
  }

  @Test("while a node with a share is down, until that node is drained")
  mutating func down() {
    #expect(refusal(ofDraining: "n1") == nil)
    nodes[2].member = "dead"
    #expect(refusal(ofDraining: "n1")?.contains("posthouse node drain n3") == true)
    #expect(refusal(ofDraining: "n3") == nil)
    nodes[2].ring = "draining"
    #expect(refusal(ofDraining: "n1") == nil)
  }

  @Test("while another node's disk is full")
  mutating func full() {
    reports = [AdminNodeReport(nodeID: "3", status: AdminNodeStatus(notReadyCauses: ["disk"]))]
    #expect(refusal(ofDraining: "n1")?.contains("Free space on n3") == true)
    #expect(refusal(ofDraining: "n3") == nil)
  }
}
