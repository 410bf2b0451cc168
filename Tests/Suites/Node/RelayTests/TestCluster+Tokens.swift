import Base
import BaseCrypto
import ChannelMessages
import Codec
import Digest
import Grpc
import Loop
import Report
import Ring
import Store
import TestKit
import Testing
import Token

@testable import Accounts
@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import PeerRpc
@testable import Relay

/// Tenants, keys and the streams of their agents.
extension TestCluster {
  /// Nodes that require tokens of agents.
  /// `lackedMethods`: the nodes refuse these calls, as a version without them does. `lackedActions`: the same for
  /// kinds of forwarded requests.
  static func withTokens(
    _ count: Int = 3, failoverAfter: String = "0s", lackedMethods: [String] = [],
    lackedActions: @escaping @Sendable (TokenAction) -> Bool = { _ in false }
  ) throws -> TestCluster {
    var seams = NodeSeams()
    let refusal: ClusterCalls.Handler = { _, _, reply in reply(.failure(Fault(.unimplemented))) }
    seams.tap = { method, handler in
      if lackedMethods.contains(method) { return refusal }
      if method != "Token" { return handler }
      return { from, bytes, reply in
        guard let forward = try? TokenForward(decoding: bytes),
          !lackedActions(forward.request.action)
        else {
          return reply(.failure(Fault(.badRequest, "a request that cannot be read")))
        }
        handler(from, bytes, reply)
      }
    }
    let cluster = try TestCluster(
      count, ["--set", "cluster.failover_after=\(failoverAfter)"], seams: seams)
    try cluster.agreeOnKeys()
    return cluster
  }

  /// Waits until all have one map and one set of signing keys.
  func agreeOnKeys() throws {
    try agree(living)
    try until("one set of signing keys", seconds: 90) {
      Set(living.map { $0.context.signing.value.current.kid }).count == 1
        && living.allSatisfy { $0.context.signing.value.edition > 0 }
    }
  }

  /// Where the node is that has a tenant.
  func place(of org: String) -> Int {
    let owner = nodes[0].cluster!.byMap(TenantID(org: org).slot)
    return nodes.firstIndex { $0.cluster!.own == owner } ?? -1
  }

  /// An org that this node has.
  func org(at place: Int, _ prefix: String) -> String {
    (0...).lazy.map { "\(prefix)\($0)" }.first { self.place(of: $0) == place }!
  }

  /// A channel of the org that this node has.
  func channel(at place: Int, of org: String) throws -> String {
    for number in 0..<10_000 {
      let name = "\(org)/team/room\(number)"
      let id = ChannelID(family: .skytale, name: name)
      if nodes[0].cluster!.byMap(id.slot) == nodes[place].cluster!.own { return name }
    }
    throw Fault(.internal)
  }

  func ask(
    _ place: Int, _ caller: TokenCaller, _ action: TokenAction
  ) -> Result<TokenReply, Fault> {
    let answer = Lock<Result<TokenReply, Fault>?>(nil)
    let signal = Signal()
    let node = nodes[place]
    // From another loop, as streams do it.
    node.tokenHost.submit(TokenRequest(caller, action), from: node.loops[1]) { result in
      answer.withLock { $0 = result }
      signal.raise()
    }
    signal.wait()
    return answer.withLock { $0! }
  }

  /// Runs it on the loop that has the accounts.
  @discardableResult
  func on<Value: Sendable>(
    _ place: Int, _ work: @escaping @Sendable (ClusterTokens) -> Value
  ) -> Value {
    let answer = Lock<Value?>(nil)
    let signal = Signal()
    let node = nodes[place]
    node.loops[0].post {
      let value = work(node.tokenHost.cluster!)
      answer.withLock { $0 = value }
      signal.raise()
    }
    signal.wait()
    return answer.withLock { $0! }
  }

  func admin(_ place: Int, _ action: TokenAction) throws -> TokenReply {
    try ask(place, .admin(actor: "test"), action).get()
  }

  func bearer(_ place: Int, _ key: String, _ action: TokenAction) throws -> TokenReply {
    try ask(place, .bearer(key, peer: "10.0.0.9"), action).get()
  }

  func fault(_ place: Int, _ key: String, _ action: TokenAction) -> FaultCode? {
    guard case .failure(let fault) = ask(place, .bearer(key, peer: "10.0.0.9"), action) else {
      return nil
    }
    return fault.code
  }

  func tenant(_ place: Int, _ org: String) throws -> String {
    guard
      case .tenantCreated(_, _, let key?) = try admin(
        place, .createTenant(org: org, withKey: true))
    else { throw Fault(.internal) }
    return key
  }

  func jwt(_ place: Int, _ key: String) throws -> String {
    guard
      case .token(let text, _, _) = try bearer(place, key, .issueToken(ttlSeconds: nil, scope: nil))
    else { throw Fault(.internal) }
    return text
  }

  /// A stream that has published one message.
  func stream(
    _ place: Int, _ jwt: String, _ channel: String
  ) throws -> (GrpcBlockingClient, GrpcBlockingStream) {
    let client = try nodes[place].agent(metadata: [("authorization", "Bearer \(jwt)")])
    let stream = client.bidi(ChannelService.publish.path)
    var request = PublishRequest()
    request.channel = channel
    request.payload = [1, 2, 3]
    stream.send(request)
    _ = try #require(try stream.next(PublishResponse.self, timeout: .seconds(10)))
    return (client, stream)
  }

  /// A stream that has read one message and waits for more.
  func reader(
    _ place: Int, _ jwt: String, _ channel: String
  ) throws -> (GrpcBlockingClient, GrpcBlockingStream) {
    let client = try nodes[place].agent(metadata: [("authorization", "Bearer \(jwt)")])
    var request = ReadRequest()
    request.channel = channel
    request.follow = true
    let stream = client.serverStream(ChannelService.read.path, request.encoded())
    _ = try #require(try stream.next(ReadResponse.self, timeout: .seconds(10)))
    return (client, stream)
  }

  /// How a stream that must end within five seconds ended.
  func end(of stream: GrpcBlockingStream) -> GrpcStatus? {
    let end = Timestamp.now() + .seconds(5)
    while Timestamp.now() < end {
      do {
        if try stream.next(timeout: .seconds(5)) == nil { return .ok }
      } catch {
        return error.status == .deadlineExceeded ? nil : error.status
      }
    }
    return nil
  }
}
