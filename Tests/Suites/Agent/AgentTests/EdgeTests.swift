import AgentBase
import Base
import Testing

@testable import RelayAccess

@Suite("An agent outside the cluster")
struct EdgeTests {
  private func list(_ edges: [String], hasRegistry: Bool = true) -> RelayList {
    RelayList(
      relays: edges.map { RelayList.Node(grpcTls: $0, httpTls: $0) },
      edge: RelayList.Edge(registry: hasRegistry))
  }

  private func failure(_ reason: FaultReason?) -> AgentError {
    AgentError(.transport, "unreachable", "").because(reason)
  }

  @Test("The URL of an edge listener is also the relay and the registry", arguments: [true, false])
  func oneAddress(hasRegistry: Bool) throws {
    let found = RelayLocation(
      of: [try ServicePlace("https://relay.example")], in: list([], hasRegistry: hasRegistry))
    #expect(found.relays == ["https://relay.example:443"])
    #expect(found.registries == (hasRegistry ? found.relays : []))
  }

  @Test("Each entry point has all services at one address, and no other port is dialled")
  func entryPoints() throws {
    let place = try ServicePlace("https://relay.example")
    let policy = RelayPolicy(relays: [place], apis: [place])
    #expect(policy.targets(in: list([])).map(\.route.address) == [place.address])
    let targets = policy.targets(in: list(["eu.example:443", "us.example:9443"]))
    let addresses = [place.address, "https://eu.example:443", "https://us.example:9443"]
    #expect(targets.map(\.route.address) == addresses)
    #expect(targets.map(\.api?.address) == addresses)
    #expect(targets.map(\.registry?.address) == addresses)
  }

  @Test("A relay that has not started yet is no mistake", arguments: [nil, FaultReason.tlsFailed])
  func early(reason: FaultReason?) {
    #expect(AddressMistake(failure(reason)) == nil)
    for isSecure in [true, false] {
      let other = HttpFailure("", reason: reason, wasSent: false)
      #expect(AddressMistake(otherScheme: .failure(other), isSecure: isSecure) == nil)
    }
  }

  @Test("An answer with the other scheme proves a mistake, but one in HTTP/1 does not")
  func otherScheme() {
    func judge(_ reason: FaultReason, isSecure: Bool) -> AddressMistake? {
      let other = HttpFailure("", reason: reason, wasSent: false)
      return AddressMistake(otherScheme: .failure(other), isSecure: isSecure)
    }
    let answer = HttpAnswer(status: 405, body: [])
    #expect(AddressMistake(otherScheme: .success(answer), isSecure: true) == .portWithoutTls)
    let grpc = HttpAnswer(status: 400, reason: "grpc_port")
    #expect(AddressMistake(otherScheme: .success(grpc), isSecure: true) == .portWithoutTls)
    #expect(AddressMistake(otherScheme: .success(HttpAnswer(status: 400)), isSecure: true) == nil)
    #expect(judge(.untrustedCertificate, isSecure: false) == .portRequiresTls)
    #expect(judge(.noSharedProtocol, isSecure: true) == nil)
  }
}
