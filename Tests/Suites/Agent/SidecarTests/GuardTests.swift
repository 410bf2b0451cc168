import Base
import Foundation
import P2P
import RegistryMessages
import Report
import Testing

@testable import Sidecar

@Suite("Guards of agentanycastd", .timeLimit(.minutes(1)))
struct GuardTests {
  @Test("Host names from a registry are not looked up, nor those of relays")
  func names() {
    let id = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
    let tag = [
      "/dns4/a.example/tcp/4001", "/ip4/10.0.0.7/tcp/4001",
      "/dns/r.example/tcp/4001/p2p/\(id)/p2p-circuit",
    ].joined(separator: ",")
    let found = AnycastSkillRegistration(
      peerID: id, skills: [AnycastSkillInfo(skillID: "s", tags: ["posthouse-addresses": tag])])
    #expect(found.places.map(\.description) == ["/ip4/10.0.0.7/tcp/4001"])
  }

  @Test("Of two daemons that start together, only the one that has the directory makes a key")
  func together() throws {
    let home = "/tmp/posthouse-\(UUID().uuidString)"
    defer { try? FileManager.default.removeItem(atPath: home) }
    let first = try TaskStore(directory: home + "/.agentanycast/data")
    defer { first.close() }
    guard
      case .run(let settings) = try SidecarStart.read(arguments: [], environment: ["HOME": home])
    else { throw Fault(.usage, "it does not run") }
    let log = Log(minimum: .error, format: .json, writer: LogWriter { _ in })
    let fault = #expect(throws: Fault.self) { _ = try Sidecar(settings, log: log) { _ in } }
    #expect(fault?.code == .conflict)
    #expect(!FileManager.default.fileExists(atPath: settings.keyPath))
  }
}
