import AgentBase
import Base
import BaseCrypto
import ChannelMessages
import Codec
import Credentials
import MLSCrypto
import SessionWire
import Testing

@testable import CallCrypto

/// The product agrees with each test vector of the specification.
struct CallVectorTests {
  private let suite = CipherSuite.calls
  private let skill = CallVector.skill
  private let now = CallVector.now

  private func bytes(_ secret: Secret?) -> [UInt8] {
    secret.map { $0.readable(0..<$0.count) } ?? []
  }

  @Test func theFileHasExactlyTheSectionsThatAreTested() {
    let tested = [
      "signatures", "exports", "roots", "agents", "invalid_credentials", "queue_keys", "key_checks",
      "call_keys", "requests", "results", "failures", "progress", "digests", "records",
      "session_frames", "session_streams",
    ]
    #expect(CallVector.sectionNames == tested)
  }

  // MARK: algorithms and credentials

  @Test(arguments: CallVector.section("signatures"))
  func labelledSignaturesAreEqual(_ vector: CallVector) throws {
    let key = try SignatureKey(suite, Secret(vector["private"]))
    let content = [UInt8](repeating: 0, count: Int(vector.number("length")))
    #expect(try key.sign(vector.text("label"), content) == vector["signature"])
  }

  @Test(arguments: CallVector.section("exports"))
  func exportsAreImported(_ vector: CallVector) throws {
    let own = Secret(vector["private"])
    let pair = KeyPair(publicKey: try suite.publicKey(of: own), secret: own)
    let secret = try? suite.importSecret(
      vector["encapsulated"], with: pair, label: vector.text("label"))
    #expect(bytes(secret) == vector["secret"])
  }

  @Test(arguments: CallVector.section("roots"))
  func rootsAreRead(_ vector: CallVector) throws {
    let root = try TenantRoot(parsing: vector.text("text"))
    #expect(root.fingerprint == vector.text("fingerprint"))
    #expect(root.text == vector.text("text"))
  }

  @Test(arguments: CallVector.section("agents").filter { !$0.list("leaves").isEmpty })
  func credentialsHaveTheSecretsOfTheirRoot(_ vector: CallVector) throws {
    let given = try AgentCredential(parsing: vector.text("credential"))
    let root = try TenantRoot(parsing: CallVector.find("acme", in: "roots").text("text"))
    #expect(given.text == vector.text("credential"))
    for credential in [given, try root.issue(given.terms, at: now)] {
      for leaves in vector.list("leaves") {
        let generation = UInt32(leaves.number("generation"))
        let ofAgent = credential.secret(ofAgent: vector.text("agent"), generation: generation)
        let ofSkill = credential.secret(ofSkill: skill.queue.skill, generation: generation)
        #expect(bytes(ofAgent) == leaves["agent"])
        #expect(bytes(ofSkill) == leaves["skill"])
      }
    }
  }

  @Test(arguments: CallVector.section("invalid_credentials"))
  func invalidCredentialsAreRefused(_ vector: CallVector) {
    #expect(throws: CredentialError.self) {
      try AgentCredential(parsing: vector.text("credential"))
    }
  }

  // MARK: keys

  @Test(arguments: CallVector.section("queue_keys"))
  func workersUnwrapAndEndorseQueueKeys(_ vector: CallVector) throws {
    let worker = try VectorAgent(vector.text("name"))
    let keyring = try worker.keyring()
    let key = try QueueKey(decoding: vector["key"])
    #expect(key.signed(for: skill.queue) == vector["content"])
    #expect(bytes(keyring.signer.secret) == vector["identity_private"])
    #expect(bytes(keyring.keys[key.id]?.pair.secret) == vector["private"])
    #expect(bytes(keyring.keys[key.id]?.agreement.secret) == vector["agreement_private"])
    #expect(!keyring.needsKey(at: now, isEndorsementStored: true))
    let endorsement = worker.settings.credential.map {
      Endorsement.make(
        of: key, identity: keyring.identity, in: skill.queue, agreementKey: vector["agreement_key"],
        expiresUnix: now + 31 * 86_400, by: $0)
    }
    #expect(key.endorsement == endorsement ?? [])
  }

  @Test(arguments: CallVector.section("key_checks"))
  func callersJudgeQueueKeys(_ vector: CallVector) throws {
    let caller = try VectorAgent(vector.text("caller"))
    func check(_ shown: CallVector) throws {
      let key = try QueueKey(decoding: shown["key"])
      _ = try caller.trust.check(key, identity: shown["identity"], of: skill, named: skill, at: now)
    }
    if !vector.text("after").isEmpty { try check(.find(vector.text("after"), in: "queue_keys")) }
    try vector.expectOutcome { try check(vector) }
  }

  @Test(arguments: CallVector.section("call_keys"))
  func callersDeriveIdsAndResultKeys(_ vector: CallVector) throws {
    let secrets = try VectorAgent(vector.text("caller")).secrets
    let address = try SkillAddress(checking: vector.text("address"))
    let keys = try secrets.keys(ofCallTo: address, key: vector.text("text"))
    let affinity = try secrets.hash(affinity: vector.text("text"), for: address)
    #expect(keys.id == vector["id"])
    #expect(keys.digestKey == vector["digest_key"])
    #expect(keys.resultKeys == vector.list("result_keys").map(\.bytes))
    #expect(bigEndianBytes(affinity) == vector["affinity"])
  }

  // MARK: requests and results

  /// Returns nil if the worker rejects the request.
  private func open(_ vector: CallVector) throws -> (
    request: RequestOpener.Request, pieces: [Piece]
  )? {
    let worker = try VectorAgent(vector.text("worker"))
    let queue = skill.queue.inLane(vector.text("lane")) ?? skill.queue
    let keyring = try worker.keyring(lane: queue.lane)
    let lease = QueueResponse(
      piece: vector.sealedPieces[0], id: vector["id"], keyID: try #require(keyring.keys.keys.first),
      tenant: vector.text("tenant"), agent: vector.text("agent"))
    var opener = RequestOpener(
      queue, worker.trust, requiresAuthentication: worker.settings.credential != nil)
    var replays = ReplayGuard()
    guard let request = try? opener.open(lease, with: keyring, at: now),
      case .starts = replays.begin(request.head, lease: 1, attempt: 1, at: now)
    else { return nil }
    var chain = request.chain
    let later = try? vector.sealedPieces.dropFirst().map {
      try chain.open($0.data[...], isLast: $0.last)
    }
    return later.map { (request, [request.first] + $0) }
  }

  @Test(arguments: CallVector.section("requests"))
  func workersOpenAndJudgeRequests(_ vector: CallVector) throws {
    let opened = try open(vector)
    let verdict =
      opened.map { $0.request.caller.isVerified ? "verified" : "unverified" } ?? "rejected"
    #expect(verdict == vector.text("verdict"))
    guard let opened else { return }
    #expect(opened.request.head.encoded() == vector["head"])
    vector.expectOpened(opened.pieces)
  }

  @Test(arguments: CallVector.section("requests").filter { $0.text("verdict") == "verified" })
  func callersSealTheSameBytes(_ vector: CallVector) throws {
    let session = vector.member("session")
    var chain = PieceChain(
      key: Secret(session["session_key"]), id: vector["id"],
      authentication: Secret(session.member("authentication")["secret"]))
    for (plain, sealed) in zip(vector.list("opened"), vector.sealedPieces) {
      let piece = Piece(form: UInt8(plain.number("form")), data: plain["data"], isLast: sealed.last)
      let head = sealed.index == 0 ? try CallHead(decoding: vector["head"]) : nil
      let prefix = sealed.index == 0 ? session.member("export")["encapsulated"] : []
      let made = try chain.seal(piece, head: head, after: prefix)
      #expect(made == sealed.data)
    }
  }

  private func reader(for vector: CallVector) -> ResultReader {
    let keys = CallKeys(
      id: vector["id"], resultKeys: [vector["result_key"]], digestKey: [], hasGenerations: false)
    return ResultReader(keys, mayRestart: true)
  }

  @Test(arguments: CallVector.section("results"))
  func callersOpenResults(_ vector: CallVector) throws {
    var reader = reader(for: vector)
    try vector.expectOutcome {
      vector.expectOpened(try vector.sealedPieces.flatMap { try reader.open($0).pieces })
    }
  }

  @Test(arguments: CallVector.section("failures"))
  func failuresAreReadAndWritten(_ vector: CallVector) {
    let error = AgentError(failure: vector["data"], of: skill)
    let handler = error.handlerError ?? HandlerError("", type: "")
    #expect(error.code == vector.text("code"))
    #expect(error.text.hasSuffix(": " + vector.text("text")))
    #expect(handler.type == vector.text("type"))
    #expect(vector.text("json") == handler.json ?? "")
    if !handler.type.isEmpty {
      #expect(Piece(failure: handler, code: error.code).data == vector["data"])
    }
  }

  @Test(arguments: CallVector.section("progress"))
  func callersOpenProgress(_ vector: CallVector) {
    let kind = Payload.Kind(rawValue: UInt8(vector.number("form")))
    let expected = kind.map { Payload(vector["data"], kind: $0) }
    #expect(reader(for: vector).open(progress: vector["progress"]) == expected)
  }

  @Test(arguments: CallVector.section("digests"))
  func digestsAreEqual(_ vector: CallVector) {
    var digest = RequestDigest(resultKey: vector["digest_key"])
    for piece in vector.list("pieces") {
      let data = repeatElement(piece["data"], count: Int(vector.number("repeat"))).joined()
      digest.add(Piece(form: UInt8(piece.number("form")), data: Array(data), isLast: false))
    }
    #expect(bigEndianBytes(digest.value) == vector["digest"])
  }

  @Test(arguments: CallVector.section("records"))
  func recordsAreVerifiedAndSigned(_ vector: CallVector) throws {
    let listing = try SkillListing(decoding: vector["listing"])
    let entry = CatalogueEntry(name: skill.description, signed: listing.signed)
    let details = CatalogueDetails(entry: entry, schemas: listing.schemas)
    let verifier = RecordVerifier(
      trust: try VectorAgent("caller").trust, ownTenant: "acme", now: now)
    let worker = try VectorAgent("worker")
    try vector.expectOutcome {
      let found = try verifier.check(details, of: skill, named: skill)
      var options = ServeOptions()
      options.description = found.description
      options.version = found.version
      options.inputSchema = found.inputSchema
      let made = try RecordDraft(skill.queue, options).listing(
        signedBy: worker.keyring().signer, worker.settings.credential)
      #expect(found.isVerified)
      #expect(made.encoded() == vector["listing"])
    }
  }

  // MARK: the session

  @Test(arguments: CallVector.section("session_frames"))
  func framesAreEncodedAndDecoded(_ vector: CallVector) throws {
    func number(_ name: String) -> UInt64 { UInt64(vector.number(name)) }
    let frame = SessionFrame(
      kind: SessionFrameKind(rawValue: Int32(number("kind"))), attachment: number("attachment"),
      data: vector["data"], transfer: number("transfer"), bytes: number("bytes"),
      stamp: number("stamp"), status: UInt32(number("status")), code: vector.text("code"),
      reason: vector.text("reason"))
    #expect(frame.encoded() == vector["frame"])
    #expect(try SessionFrame(decoding: vector["frame"]) == frame)
  }

  @Test(arguments: CallVector.section("session_streams"))
  func framesAreJoinedAndAcknowledged(_ vector: CallVector) throws {
    var lastAck: [UInt8] = []
    var messages: [(attachment: Int64, data: [UInt8])] = []
    let wire = SessionWire { lastAck = Array($0.array().dropFirst(GrpcFrame.prefixBytes)) }
    func receive(_ frame: CallVector) throws {
      try frame.bytes.withUnsafeBytes { bytes in
        guard case .message(let attachment, let data) = try wire.receive(bytes, at: .zero) else {
          return
        }
        messages.append((Int64(attachment), Array(data)))
      }
    }
    let frames = vector.list("frames")
    for frame in frames.dropLast() { try receive(frame) }
    try vector.expectOutcome {
      try receive(frames[frames.count - 1])
      let acknowledged = try SessionFrame(decoding: lastAck).bytes
      #expect(Int64(acknowledged) == vector.number("acknowledged"))
    }
    #expect(messages.map(\.attachment) == vector.list("messages").map { $0.number("attachment") })
    #expect(messages.map(\.data) == vector.list("messages").map { $0["data"] })
  }
}
