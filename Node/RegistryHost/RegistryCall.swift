import Grpc
import HttpApi
import NodeCore

/// An agent's call of the registry, as a value that can change loops.
struct RegistryCall: Sendable {
  let path: String
  let request: [UInt8]
  /// The caller's address, as limits count it. An edge listener replaces it once it knows the tenant.
  var source: String
  let proof: String?
  /// The token of the tenant that the call acts for.
  let token: String?
  /// A token that only admits the call to an edge listener: the call acts for no tenant.
  let admission: String?

  init(_ call: GrpcCall, _ request: [UInt8]) {
    self.request = request
    path = call.path
    source = TokenApi.host(call.peer.text)
    proof = call.metadata(PeerProofs.field)
    token = call.metadata("authorization").flatMap { bearer($0) }
    admission = call.metadata("posthouse-admission").flatMap { bearer($0) }
  }
}
