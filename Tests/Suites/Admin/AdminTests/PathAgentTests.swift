import Base
import Http
import Testing

@testable import Control

@Suite("`posthouse path` fails where an agent would")
struct PathAgentTests {
  private let success = PathReply(
    isHttp2: true, status: 200, fields: ["content-type": "application/grpc", "grpc-status": "0"],
    body: [0])

  private func api(server: String? = nil) throws -> PathObservations {
    var seen = PathObservations(
      address: try #require(WebAddress("http://relay.example")), role: .either, contact: .plain)
    seen.page = PathReply(status: 404, fields: [FaultReason.field: "no_such_api_path"])
    seen.page?.fields["server"] = server
    return seen
  }

  private func problems(_ seen: PathObservations) -> [PathProblem] {
    PathDiagnosis(seen).findings.map(\.problem)
  }

  @Test("A proxy with only the HTTP API is a finding, unless an agent has found gRPC elsewhere")
  func onlyApi() throws {
    #expect(try problems(api()).isEmpty)
    var seen = try api(server: "nginx")
    #expect(problems(seen) == [.noGrpc])
    seen.trial = [("agent", .passed("")), ("call", .failed(""))]
    #expect(problems(seen) == [.noGrpc, .agentFailed])
    seen.trial[1].outcome = .passed("")
    #expect(problems(seen).isEmpty)
  }

  @Test("A proxy without gRPC is only a warning if it passes WebSocket") func webSocket() throws {
    var seen = try api(server: "nginx")
    seen.webSocket = .failed("HTTP status 426")
    #expect(problems(seen) == [.noGrpc, .noWebSocket] && PathDiagnosis(seen).carriers.isEmpty)
    #expect(PathView(diagnoses: [PathDiagnosis(seen)]).exitCode == .failed)
    seen.webSocket = .passed
    #expect(problems(seen) == [.noGrpc] && PathDiagnosis(seen).carriers == [.websocket])
    #expect(PathView(diagnoses: [PathDiagnosis(seen)]).exitCode == .done)
    seen.call = success
    #expect(problems(seen).isEmpty && PathDiagnosis(seen).carriers == [.http2, .websocket])
  }

  @Test("At an address with both protocols, held headers are a warning and a missing route is not")
  func combined() throws {
    var seen = try api()
    seen.call = success
    seen.streams = [StreamObservation(kind: .slim, reply: success, lackedHeaders: true)]
    #expect(PathView(diagnoses: [PathDiagnosis(seen)]).exitCode == .done)
    seen.queue = PathReply(status: 404)
    #expect(problems(seen) == [.notRouted, .headersHeld])
    #expect(PathView(diagnoses: [PathDiagnosis(seen)]).exitCode == .failed)
  }
}
