import Base
import BaseCrypto
import ChannelMessages
import Codec
import Digest
import Grpc
import GrpcMessages
import Loop
import Report
import Settings
import Slim
import SlimMessages
import Testing
import Token

@testable import Accounts
@testable import DataPlane
@testable import NodeCore
@testable import Operations
@testable import Relay

/// Whom a node lets in, on every wire, and what it tells the others.
@Suite("The door of a node", .timeLimit(.minutes(10)), .serialized)
struct DoorTests {
  private final class Running {
    private let folder: TestFolder
    let host: NodeHost

    init(_ more: [String]) throws {
      folder = try TestFolder()
      let settings = try nodeSettings(
        [
          "--data", folder.path, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0", "--registry",
          "off", "--set", "loops=2",
        ] + more)
      host = try NodeHost(settings: settings, log: .silent)
    }
    deinit { host.drain() }

    func ask(_ caller: TokenCaller, _ action: TokenAction) throws -> TokenReply {
      let answer = Lock<Result<TokenReply, Fault>?>(nil)
      host.tokenHost.submit(TokenRequest(caller, action), from: host.loops[1]) { result in
        answer.withLock { $0 = result }
      }
      try awaitThat { answer.withLock { $0 != nil } }
      return try answer.withLock { try $0!.get() }
    }

    func tenant(_ org: String) throws -> String {
      guard
        case .tenantCreated(_, _, let key?) = try ask(
          .admin(actor: "test"), .createTenant(org: org, withKey: true))
      else { throw Fault(.internal) }
      return key
    }

    func token(_ key: String) throws -> String {
      guard
        case .token(let text, _, _) = try ask(
          .bearer(key, peer: "p"), .issueToken(ttlSeconds: 60, scope: nil))
      else { throw Fault(.internal) }
      return text
    }

    /// `credential`: an authorization field.
    func client(_ credential: String?) throws -> GrpcBlockingClient {
      try host.agent(metadata: credential.map { [("authorization", $0)] } ?? [])
    }
  }

  /// The node's answer to a publish to this channel: nil for taken, a refusal's code, or the status of the stream's end.
  private func publish(_ client: GrpcBlockingClient, _ channel: String) throws -> String? {
    let stream = client.bidi(ChannelService.publish.path)
    var request = PublishRequest()
    request.channel = channel
    request.payload = [1, 2, 3]
    stream.send(request)
    do {
      return try stream.next(PublishResponse.self, timeout: .seconds(10))?.refusal?.code
    } catch {
      return "\(error.status)"
    }
  }

  private static func plain(_ service: String) -> SlimAName {
    SlimAName(
      strName: SlimAStringName(
        strComponent0: "acme", strComponent1: "team", strComponent2: service))
  }

  private static let ping = SlimAMessage(
    messageType: .publish(
      SlimAPublish(
        header: SlimAHeader(source: plain("me"), destination: plain("room")),
        session: SlimASessionHeader(
          sessionType: .multicast, sessionMessageType: .ping, sessionID: 3, messageID: 4),
        msg: SlimAContent(
          contentType: .commandPayload(
            SlimACommandPayload(commandPayloadType: .ping(SlimAPingPayload())))))))

  /// A Skytale agent's PING, answered; a SLIM app's subscription, acknowledged; a publish, taken.
  private func passes(_ client: GrpcBlockingClient) throws {
    let skytale = client.bidi(DataPlaneService.openChannel.path)
    skytale.send(Self.ping)
    #expect(try skytale.next(timeout: .seconds(10)) != nil)
    let slim = SlimStreamTests.App(client, 5)
    try slim.join(SlimStreamTests.name(9))
    #expect(try publish(client, "anybody/team/room") == nil)
  }

  @Test("--auth open takes whoever sends a credential that the node does not know")
  func strangers() throws {
    let node = try Running(["--auth", "open"])
    let other = SigningKeySet(current: "x", secrets: ["x": [UInt8](repeating: 1, count: 32)])
    let claims = TokenClaims(
      tenant: TenantID(org: "acme"), org: "acme", key: RecordID(4), scopes: .all, issuedAt: 1,
      expiresAt: 100)
    let credentials: [String?] = [
      nil, "Bearer nonsense", "Basic dXNlcjpwYXNz", "", "Bearer ***REDACTED***",
      "Bearer "
        + Credential(
          address: RecordAddress(tenant: TenantID(org: "x"), record: RecordID(1)),
          secret: [UInt8](repeating: 1, count: 32)
        ).text(.apiKey),
      "Bearer " + JWT.sign(claims, with: other),
      // A token of a key that is not there, and one that is long over.
      "Bearer " + JWT.sign(claims, with: node.host.context.signing.value.set),
    ]
    for credential in credentials {
      try passes(try node.client(credential))
    }
  }

  @Test("A credential that the node knows counts for its tenant there, as token and as API key")
  func known() throws {
    let node = try Running(["--auth", "open"])
    let key = try node.tenant("acme")
    for text in [key, try node.token(key)] {
      let client = try node.client("Bearer " + text)
      #expect(try publish(client, "acme/team/room") == nil)
      #expect(try publish(client, "other/team/room") == "forbidden")
    }
    let token = try node.token(key)
    guard case .keys(let keys) = try node.ask(.bearer(key, peer: "p"), .listKeys(org: nil)) else {
      throw Fault(.internal)
    }
    _ = try node.ask(.admin(actor: "test"), .revokeKey(id: keys[0].id))
    for text in [key, token] {
      let client = try node.client("Bearer " + text)
      #expect(try publish(client, "acme/team/room") == "unauthenticated")
    }
  }

  @Test("Without --auth open strangers stay out, and are told what they sent")
  func required() throws {
    let node = try Running([])
    let key = try node.tenant("acme")
    for (credential, word) in [
      (nil, "no valid credential"), ("Bearer " + key, "POST /v1/tokens"),
      ("Bearer ***REDACTED***", "allow_redacted"),
    ] as [(String?, String)] {
      let client = try node.client(credential)
      let stream = client.bidi(DataPlaneService.openChannel.path)
      let error = #expect(throws: GrpcError.self) { try stream.next(timeout: .seconds(10)) }
      #expect(error?.status == .unauthenticated && error?.message.contains(word) == true)
    }
    #expect(try publish(try node.client("Bearer " + node.token(key)), "acme/team/room") == nil)
  }

  @Test(
    "Reflection answers every valid agent credential, in both versions, and nobody without one",
    arguments: [
      ReflectionService.serverReflectionInfo.path, ReflectionAlphaService.serverReflectionInfo.path,
    ])
  func reflection(path: String) throws {
    let node = try Running(["--admin-loopback", "token"])
    let key = try node.tenant("acme")
    func answer(_ credential: String?) throws -> Bool {
      var request = ReflectionRequest()
      request.messageRequest = .listServices("")
      let client = try node.client(credential)
      let stream = client.serverStream(path, request.encoded())
      do {
        let answer = try stream.next(ReflectionResponse.self, timeout: .seconds(10))
        guard case .listServicesResponse(let list)? = answer?.messageResponse else { return false }
        return list.service.contains { $0.name == DataPlaneService.serviceName }
      } catch {
        #expect(error.status == .permissionDenied)
        return false
      }
    }
    #expect(try answer("Bearer " + node.token(key)))
    #expect(try answer("Bearer " + key))
    let admin = AdminCredential.make(expires: .max / 2_000_000_000, node.host.context.signing.value)
    #expect(try answer("Bearer " + admin))
    for bad in [nil, "Bearer " + key + "a", "Bearer pha_aaaa", "Basic " + key, "Bearer x.y.z"] {
      #expect(try !answer(bad))
    }
  }

  @Test("A Skytale PING is answered to its sender alone, and takes no sequence")
  func ping() throws {
    let node = try Running(["--auth", "open"])
    let client = try node.client(nil)
    let me = client.bidi(DataPlaneService.openChannel.path)
    let other = client.bidi(DataPlaneService.openChannel.path)
    for stream in [me, other] {
      stream.send(
        SlimAMessage(
          messageType: .subscribe(
            SlimASubscribe(header: SlimAHeader(destination: Self.plain("room"))))))
      stream.send(Self.ping)
      let answer = try #require(try stream.next(SlimAMessage.self, timeout: .seconds(10)))
      guard case .publish(let publish)? = answer.messageType else { throw Fault(.internal) }
      #expect(publish.header?.source == Self.plain("room"))
      #expect(publish.header?.destination == Self.plain("me"))
      #expect(publish.session?.messageID == 4)
    }
    // The first message of the channel has its first sequence, and nothing came before it.
    var request = PublishRequest()
    request.channel = "acme/team/room"
    request.payload = [7]
    let service = client.bidi(ChannelService.publish.path)
    service.send(request)
    #expect(try service.next(PublishResponse.self, timeout: .seconds(10))?.sequence == 1)
    for stream in [me, other] {
      let next = try #require(try stream.next(SlimAMessage.self, timeout: .seconds(10)))
      guard case .publish(let publish)? = next.messageType,
        case .appPayload(let app)? = publish.msg?.contentType
      else { throw Fault(.internal) }
      #expect(app.blob == [7, 0, 0, 0, 0, 0, 0, 0, 1])
    }
  }

  @Test(
    "An app from before SLIM 1.0 is told which version to use; when it comes back it has to wait")
  func outdated() throws {
    let node = try Running(["--auth", "open", "--set", "loops=1"])
    let client = try node.client(nil)
    let name: [UInt8] = [0x0a, 2, 0x08, 1]
    let subscribe = [0x0a, UInt8(name.count + 2), 0x0a, UInt8(name.count)] + name
    let first = client.bidi(DataPlaneService.openChannel.path)
    first.send(subscribe)
    let error = #expect(throws: GrpcError.self) { try first.next(timeout: .seconds(5)) }
    #expect(error?.status == .failedPrecondition)
    #expect(error?.message.contains("slim-bindings 1.0.1 or newer") == true)
    let second = client.bidi(DataPlaneService.openChannel.path)
    second.send(subscribe)
    let waits = #expect(throws: GrpcError.self) { try second.next(timeout: .milliseconds(300)) }
    #expect(waits?.status == .deadlineExceeded)
    let older = client.bidi(SlimOldWire.openChannel.path)
    let refused = #expect(throws: GrpcError.self) { try older.next(timeout: .seconds(5)) }
    #expect(refused?.status == .failedPrecondition)
    let shard = node.host.shards[0]
    #expect(shard.loop.call { shard.slim.counts.outdated } == 3)
  }

  @Test("One address is told at once, then after a pause, and at once again when it was away")
  func pauses() {
    var outdated = SlimOutdated()
    var now = Instant(nanoseconds: 1)
    let pause = Interval.seconds(Int64(Limits.slimOutdatedSeconds))
    #expect(outdated.wait("10.0.0.1", at: now) == .seconds(0))
    for _ in 0..<5 {
      #expect(outdated.wait("10.0.0.1", at: now) == pause)
      now = now + pause
    }
    #expect(outdated.wait("10.0.0.2", at: now) == .seconds(0))
    now = now + pause + pause
    #expect(outdated.wait("10.0.0.1", at: now) == .seconds(0))
  }
}
