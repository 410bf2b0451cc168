import AgentBase
import Base
import BaseCrypto
import CallCrypto
import ChannelMessages
import Codec
import Credentials
import Json
import MLSCrypto
import SessionWire

/// Compares the product with each test vector of the specification, natively and as WebAssembly.
package struct VectorChecks {
  private let suite = CipherSuite.calls
  private let file: CallVector
  private let skill: SkillAddress
  private let now: Int64

  /// Reads docs/specification/vectors.json.
  package init?(_ bytes: [UInt8]) {
    guard let json = JsonValue(parsing: bytes),
      let skill = try? SkillAddress(checking: json["queue"]?.text ?? "")
    else { return nil }
    file = CallVector(json: json)
    now = file.number("now")
    self.skill = skill
  }

  package var sections: [String] {
    guard case .object(let members) = file.json else { return [] }
    return members.filter { !$0.value.items.isEmpty }.map { $0.name }
  }

  /// Returns a line for each vector of the section with which the product disagrees.
  package func failures(in section: String) -> [String] {
    file.list(section).compactMap { vector in
      do throws(Mismatch) {
        try check(vector, in: section)
        return nil
      } catch {
        return "\(section), \(vector.text("name")): \(error.file):\(error.line)"
      }
    }
  }

  private func check(_ vector: CallVector, in section: String) throws(Mismatch) {
    switch section {
    case "signatures": try labelledSignaturesAreEqual(vector)
    case "exports": try exportsAreImported(vector)
    case "roots": try rootsAreRead(vector)
    case "agents": try credentialsHaveTheSecretsOfTheirRoot(vector)
    case "invalid_credentials": try invalidCredentialsAreRefused(vector)
    case "queue_keys": try workersUnwrapAndEndorseQueueKeys(vector)
    case "key_checks": try callersJudgeQueueKeys(vector)
    case "call_keys": try callersDeriveIdsAndResultKeys(vector)
    case "requests":
      try workersOpenAndJudgeRequests(vector)
      try callersSealTheSameBytes(vector)
    case "results": try callersOpenResults(vector)
    case "failures": try failuresAreReadAndWritten(vector)
    case "progress": try callersOpenProgress(vector)
    case "digests": try digestsAreEqual(vector)
    case "records": try recordsAreVerifiedAndSigned(vector)
    case "session_frames": try framesAreEncodedAndDecoded(vector)
    case "session_streams": try framesAreJoinedAndAcknowledged(vector)
    // Each section requires a check.
    default: try expect(false)
    }
  }

  private func bytes(_ secret: Secret?) -> [UInt8] {
    secret.map { $0.readable(0..<$0.count) } ?? []
  }

  private func agent(_ name: String) throws(Mismatch) -> VectorAgent {
    let vector = try file.find(name, in: "agents")
    var settings = CallSettings(identity: vector.text("agent"), workerName: name)
    settings.skillSecret = vector.json["skill_secret"]?.text
    if let text = vector.json["credential"]?.text {
      let credential = try unwrap(try? AgentCredential(parsing: text))
      settings.credential = credential
    }
    return VectorAgent(settings)
  }

  /// Returns the keyring of a worker whose main queue and lane have shown it its own key.
  private func keyring(of worker: VectorAgent, lane: String? = nil) throws(Mismatch) -> QueueKeyring
  {
    let vector = try file.find(worker.settings.workerName, in: "queue_keys")
    let key = try unwrap(try? QueueKey(decoding: vector["key"]))
    let config = QueueConfig(identity: vector["identity"], keys: [key])
    let keyring = try unwrap(
      try? QueueKeyring(skill.queue, worker.settings, worker.secrets, worker.trust.roots))
    try expect(keyring.identity == config.identity)
    _ = keyring.receive(config)
    if let lane { _ = keyring.receive(config, ofLane: lane) }
    return keyring
  }

  // MARK: algorithms and credentials

  private func labelledSignaturesAreEqual(_ vector: CallVector) throws(Mismatch) {
    let key = try unwrap(try? SignatureKey(suite, Secret(vector["private"])))
    let content = [UInt8](repeating: 0, count: Int(clamping: vector.number("length")))
    try expect(unwrap(try? key.sign(vector.text("label"), content)) == vector["signature"])
  }

  private func exportsAreImported(_ vector: CallVector) throws(Mismatch) {
    let own = Secret(vector["private"])
    let pair = KeyPair(publicKey: try unwrap(try? suite.publicKey(of: own)), secret: own)
    let secret = try? suite.importSecret(
      vector["encapsulated"], with: pair, label: vector.text("label"))
    try expect(bytes(secret) == vector["secret"])
  }

  private func rootsAreRead(_ vector: CallVector) throws(Mismatch) {
    let root = try unwrap(try? TenantRoot(parsing: vector.text("text")))
    try expect(root.fingerprint == vector.text("fingerprint"))
    try expect(root.text == vector.text("text"))
  }

  private func credentialsHaveTheSecretsOfTheirRoot(_ vector: CallVector) throws(Mismatch) {
    if vector.list("leaves").isEmpty { return }
    let given = try unwrap(try? AgentCredential(parsing: vector.text("credential")))
    let text = try file.find("acme", in: "roots").text("text")
    let root = try unwrap(try? TenantRoot(parsing: text))
    try expect(given.text == vector.text("credential"))
    for credential in [given, try unwrap(try? root.issue(given.terms, at: now))] {
      for leaves in vector.list("leaves") {
        let generation = UInt32(leaves.number("generation"))
        let ofAgent = credential.secret(ofAgent: vector.text("agent"), generation: generation)
        let ofSkill = credential.secret(ofSkill: skill.queue.skill, generation: generation)
        try expect(bytes(ofAgent) == leaves["agent"])
        try expect(bytes(ofSkill) == leaves["skill"])
      }
    }
  }

  private func invalidCredentialsAreRefused(_ vector: CallVector) throws(Mismatch) {
    try expect((try? AgentCredential(parsing: vector.text("credential"))) == nil)
  }

  // MARK: keys

  private func workersUnwrapAndEndorseQueueKeys(_ vector: CallVector) throws(Mismatch) {
    let worker = try agent(vector.text("name"))
    let keyring = try keyring(of: worker)
    let key = try unwrap(try? QueueKey(decoding: vector["key"]))
    try expect(key.signed(for: skill.queue) == vector["content"])
    try expect(bytes(keyring.signer.secret) == vector["identity_private"])
    try expect(bytes(keyring.keys[key.id]?.pair.secret) == vector["private"])
    try expect(bytes(keyring.keys[key.id]?.agreement.secret) == vector["agreement_private"])
    try expect(!keyring.needsKey(at: now, isEndorsementStored: true))
    let endorsement = worker.settings.credential.map {
      Endorsement.make(
        of: key, identity: keyring.identity, in: skill.queue, agreementKey: vector["agreement_key"],
        expiresUnix: now + 31 * 86_400, by: $0)
    }
    try expect(key.endorsement == endorsement ?? [])
  }

  private func callersJudgeQueueKeys(_ vector: CallVector) throws(Mismatch) {
    let caller = try agent(vector.text("caller"))
    func check(_ shown: CallVector) throws(Mismatch) {
      let key = try unwrap(try? QueueKey(decoding: shown["key"]))
      _ = try shown.outcome { () throws(AgentError) in
        try caller.trust.check(key, identity: shown["identity"], of: skill, named: skill, at: now)
      }
    }
    if !vector.text("after").isEmpty {
      try check(file.find(vector.text("after"), in: "queue_keys"))
    }
    try check(vector)
  }

  private func callersDeriveIdsAndResultKeys(_ vector: CallVector) throws(Mismatch) {
    let secrets = try agent(vector.text("caller")).secrets
    let address = try unwrap(try? SkillAddress(checking: vector.text("address")))
    let keys = try unwrap(try? secrets.keys(ofCallTo: address, key: vector.text("text")))
    let affinity = try unwrap(try? secrets.hash(affinity: vector.text("text"), for: address))
    try expect(keys.id == vector["id"])
    try expect(keys.digestKey == vector["digest_key"])
    try expect(keys.resultKeys == vector.list("result_keys").map { $0.bytes })
    try expect(bigEndianBytes(affinity) == vector["affinity"])
  }

  // MARK: requests and results

  /// Returns nil if the worker rejects the request.
  private func open(_ vector: CallVector) throws(Mismatch) -> (
    request: RequestOpener.Request, pieces: [Piece]
  )? {
    let worker = try agent(vector.text("worker"))
    let queue = skill.queue.inLane(vector.text("lane")) ?? skill.queue
    let keyring = try keyring(of: worker, lane: queue.lane)
    let lease = QueueResponse(
      piece: vector.sealedPieces[0], id: vector["id"], keyID: try unwrap(keyring.keys.keys.first),
      tenant: vector.text("tenant"), agent: vector.text("agent"))
    var opener = RequestOpener(
      queue, worker.trust, requiresAuthentication: worker.settings.credential != nil)
    var replays = ReplayGuard()
    guard let request = try? opener.open(lease, with: keyring, at: now),
      case .starts = replays.begin(request.head, lease: 1, attempt: 1, at: now)
    else { return nil }
    var chain = request.chain
    let later = try? vector.sealedPieces.dropFirst().map { sealed throws(CryptoFault) in
      try chain.open(sealed.data[...], isLast: sealed.last)
    }
    return later.map { (request, [request.first] + $0) }
  }

  private func workersOpenAndJudgeRequests(_ vector: CallVector) throws(Mismatch) {
    let opened = try open(vector)
    let verdict =
      opened.map { $0.request.caller.isVerified ? "verified" : "unverified" } ?? "rejected"
    try expect(verdict == vector.text("verdict"))
    guard let opened else { return }
    try expect(opened.request.head.encoded() == vector["head"])
    try vector.expectOpened(opened.pieces)
  }

  private func callersSealTheSameBytes(_ vector: CallVector) throws(Mismatch) {
    guard vector.text("verdict") == "verified" else { return }
    let session = vector.member("session")
    var chain = PieceChain(
      key: Secret(session["session_key"]), id: vector["id"],
      authentication: Secret(session.member("authentication")["secret"]))
    for (plain, sealed) in zip(vector.list("opened"), vector.sealedPieces) {
      let piece = Piece(form: UInt8(plain.number("form")), data: plain["data"], isLast: sealed.last)
      let head = sealed.index == 0 ? try unwrap(try? CallHead(decoding: vector["head"])) : nil
      let prefix = sealed.index == 0 ? session.member("export")["encapsulated"] : []
      let made = try unwrap(try? chain.seal(piece, head: head?.encoded(), after: prefix))
      try expect(made == sealed.data)
    }
  }

  private func reader(for vector: CallVector) -> ResultReader {
    let keys = CallKeys(
      id: vector["id"], resultKeys: [vector["result_key"]], digestKey: [], hasGenerations: false)
    return ResultReader(keys, mayRestart: true)
  }

  private func callersOpenResults(_ vector: CallVector) throws(Mismatch) {
    var reader = reader(for: vector)
    let opened = try vector.outcome { () throws(AgentError) in
      var pieces: [Piece] = []
      for sealed in vector.sealedPieces { pieces += try reader.open(sealed).pieces }
      return pieces
    }
    if let opened { try vector.expectOpened(opened) }
  }

  private func failuresAreReadAndWritten(_ vector: CallVector) throws(Mismatch) {
    let error = AgentError(failure: vector["data"], of: skill)
    let handler = error.handlerError ?? HandlerError("", type: "")
    try expect(error.code == vector.text("code"))
    try expect(error.text.hasSuffix(": " + vector.text("text")))
    try expect(handler.type == vector.text("type"))
    try expect(vector.text("json") == handler.json ?? "")
    if !handler.type.isEmpty {
      try expect(Piece(failure: handler, code: error.code).data == vector["data"])
    }
  }

  private func callersOpenProgress(_ vector: CallVector) throws(Mismatch) {
    let kind = Payload.Kind(rawValue: UInt8(vector.number("form")))
    let expected = kind.map { Payload(vector["data"], kind: $0) }
    try expect(reader(for: vector).open(progress: vector["progress"]) == expected)
  }

  private func digestsAreEqual(_ vector: CallVector) throws(Mismatch) {
    var digest = RequestDigest(resultKey: vector["digest_key"])
    for piece in vector.list("pieces") {
      let data = repeatElement(piece["data"], count: Int(clamping: vector.number("repeat")))
        .joined()
      digest.add(Piece(form: UInt8(piece.number("form")), data: Array(data), isLast: false))
    }
    try expect(bigEndianBytes(digest.value) == vector["digest"])
  }

  private func recordsAreVerifiedAndSigned(_ vector: CallVector) throws(Mismatch) {
    let listing = try unwrap(try? SkillListing(decoding: vector["listing"]))
    let entry = CatalogueEntry(name: skill.description, signed: listing.signed)
    let details = CatalogueDetails(entry: entry, schemas: listing.schemas)
    let verifier = RecordVerifier(
      trust: try agent("caller").trust, ownTenant: "acme", now: now)
    let worker = try agent("worker")
    let found = try vector.outcome { () throws(AgentError) in
      try verifier.check(details, of: skill, named: skill)
    }
    guard let found else { return }
    var options = ServeOptions()
    options.description = found.description
    options.version = found.version
    options.inputSchema = found.inputSchema
    let signer = try keyring(of: worker).signer
    let draft = try unwrap(try? RecordDraft(skill.queue, options))
    let made = try unwrap(try? draft.listing(signedBy: signer, worker.settings.credential))
    try expect(found.isVerified)
    try expect(made.encoded() == vector["listing"])
  }

  // MARK: the session

  private func framesAreEncodedAndDecoded(_ vector: CallVector) throws(Mismatch) {
    func number(_ name: String) -> UInt64 { UInt64(vector.number(name)) }
    let frame = SessionFrame(
      kind: SessionFrameKind(rawValue: Int32(number("kind"))), attachment: number("attachment"),
      data: vector["data"], transfer: number("transfer"), bytes: number("bytes"),
      stamp: number("stamp"), status: UInt32(number("status")), code: vector.text("code"),
      reason: vector.text("reason"))
    try expect(frame.encoded() == vector["frame"])
    try expect(unwrap(try? SessionFrame(decoding: vector["frame"])) == frame)
  }

  private func framesAreJoinedAndAcknowledged(_ vector: CallVector) throws(Mismatch) {
    var lastAck: [UInt8] = []
    var messages: [(attachment: Int64, data: [UInt8])] = []
    let wire = SessionWire { lastAck = Array($0.array().dropFirst(GrpcFrame.prefixBytes)) }
    func receive(_ frame: CallVector) throws(AgentError) {
      do throws(Fault) {
        try Bytes(frame.bytes).withUnsafeBytes { bytes throws(Fault) in
          guard case .message(let attachment, let data) = try wire.receive(bytes, at: .zero) else {
            return
          }
          messages.append((Int64(attachment), Array(data)))
        }
      } catch { throw AgentError(error) }
    }
    let frames = vector.list("frames")
    for frame in frames.dropLast() { try unwrap(try? receive(frame)) }
    if try vector.outcome(of: { () throws(AgentError) in try receive(frames[frames.count - 1]) })
      != nil
    {
      let acknowledged = try unwrap(try? SessionFrame(decoding: lastAck)).bytes
      try expect(Int64(acknowledged) == vector.number("acknowledged"))
    }
    try expect(
      messages.map { $0.attachment } == vector.list("messages").map { $0.number("attachment") })
    try expect(messages.map { $0.data } == vector.list("messages").map { $0["data"] })
  }
}
