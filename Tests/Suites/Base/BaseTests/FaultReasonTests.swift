import Base
import Testing

@Suite("The reasons of faults")
struct FaultReasonTests {
  /// Written out as 0.2.0 sends and expects them, so that rewording a constant fails here.
  private static let released: [Fault] = [
    Fault(.notFound, "no such path; /openapi.yaml lists them", reason: .noSuchApiPath),
    Fault(.notFound, "no such path; there are /health", reason: .noSuchPath),
    Fault(.unimplemented, "this is the HTTP API (setting http)", reason: .httpPort),
    Fault(.badRequest, "this port speaks HTTP/2 (gRPC) only", reason: .grpcPort),
    Fault(.rateLimited, "too many failed authentications", reason: .failedAuthentications),
    Fault(.conflict, "the request has another welcome already", reason: .otherWelcome),
    Fault(.conflict, "the tenant exists", reason: .tenantExists),
    Fault(.forbidden, "x: the setting issuer.allow does not list it", reason: .issuerNotAllowed),
    Fault(.unavailable, "another node has taken the channel over", reason: .ownerChanged),
  ]

  @Test("A text of 0.2.0 has its reason, under its own code only", arguments: released)
  func texts(fault: Fault) {
    #expect(Fault(received: fault.code, fault.detail) == fault)
    #expect(Fault(received: .internal, fault.detail).reason == nil)
  }

  @Test("The reason of a node's own connection does not reach its client")
  func local() {
    #expect(Fault(.unreachable, reason: .untrustedCertificate).trailers.map(\.1) == ["unreachable"])
    #expect(
      Fault(.conflict, reason: .tenantExists).trailers.map(\.1) == ["conflict", "tenant_exists"])
  }

  @Test("A reason that was sent goes before the text")
  func named() {
    #expect(Fault(received: .conflict, "reworded", reason: "tenant_exists").reason == .tenantExists)
    #expect(Fault(received: .conflict, "the tenant exists", reason: "unknown").reason == nil)
  }
}
