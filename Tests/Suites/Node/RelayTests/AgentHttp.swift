import Base
import Glibc
import Grpc
import Http3
import Loop
import Settings
import Testing

@testable import NodeCore
@testable import Relay

/// The HTTP version of this target's agents: 2, or 3 when `POSTHOUSE_TEST_HTTP3` is set.
enum AgentHttp {
  static let isVersion3 = getenv("POSTHOUSE_TEST_HTTP3") != nil

  private static let folder = "/tmp/posthouse-agent-http-\(getpid())"
  /// The files of a self-signed certificate, which last as long as the process.
  private static let files = Result {
    let certificate = "\(folder)/cert.pem"
    let key = "\(folder)/key.pem"
    mkdir(folder, 0o700)
    atexit { system("rm -rf \(AgentHttp.folder)") }
    let line =
      "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout \(key) "
      + "-out \(certificate) -days 365 -subj /CN=test -addext subjectAltName=IP:127.0.0.1 2>/dev/null"
    guard system(line) == 0 else { throw Fault(.internal, "openssl made no certificate") }
    return (certificate: certificate, key: key)
  }

  /// The flags of a node that such agents can reach.
  static func flags() throws -> [String] {
    guard isVersion3 else { return [] }
    let files = try files.get()
    return ["--quic", "127.0.0.1:0", "--cert", files.certificate, "--key", files.key]
  }

  static func client(_ endpoint: Endpoint, metadata: [(String, String)] = []) throws
    -> GrpcBlockingClient
  {
    let dialer = isVersion3 ? try Http3Dialer(caFile: files.get().certificate) : nil
    return try GrpcBlockingClient(endpoint, dialer: dialer, metadata: metadata)
  }
}

/// Reads the settings of a node for agents of `AgentHttp`.
func nodeSettings(_ arguments: [String], environment: [String: String] = [:]) throws -> NodeSettings
{
  let flags = arguments.contains("--cert") ? [] : try AgentHttp.flags()
  let start = try NodeStart.read(arguments: arguments + flags, environment: environment)
  guard case .run(let settings, _) = start else { throw Fault(.internal) }
  return settings
}

extension NodeHost {
  func agentEndpoint() throws -> Endpoint {
    try #require(Endpoint(AgentHttp.isVersion3 ? addresses.quic : addresses.grpc))
  }

  /// Opens an agent's connection, to any of the node's loops.
  func agent(metadata: [(String, String)] = []) throws -> GrpcBlockingClient {
    try AgentHttp.client(agentEndpoint(), metadata: metadata)
  }
}
