import AgentBase
import Base
import BaseCrypto
import CallCrypto
import CallVectors
import ChannelMessages
import Codec
import MLSCrypto
import Seeded

/// Another agent's content inside a valid seal: a request's head, a result, a bundle, a failure and a report of progress.
struct SealedTarget: FuzzTarget {
  static let name = "sealed"
  static let wantedShare = 100_000
  let corpus: [[UInt8]]
  private let skill = SampleSkill()
  private let keys: CallKeys
  private let session: CallSession
  private var opener: RequestOpener
  private var replays = ReplayGuard(capacity: 64)

  init() {
    let agent = skill.agent
    var source = SessionSource(to: skill.address, agent.settings, agent.trust, skill.keyring.signer)
    var check = SessionSource.Check()
    let now = Now(monotonic: .zero, wall: .zero + .seconds(skill.now))
    session = valid(
      try? source.session(to: skill.config, of: skill.address, isLane: false, &check, at: now))
    keys = valid(try? agent.secrets.keys(ofCallTo: skill.address, key: "key"))
    opener = RequestOpener(skill.address.queue, agent.trust, requiresAuthentication: true)
    let head = CallHead(
      resultKey: keys.resultKeys[0], submission: 8, deadlineUnix: skill.now,
      replayLimitUnix: skill.now, user: "ann")
    let failure = Piece(failure: HandlerError("declined", json: "[1]"))
    corpus = [
      head.encoded(), [failure.form] + failure.data,
      [PieceBundle.form, 0x41, 0, 2, 7, 7, 0x42, 0, 0],
    ]
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    if origin == 0 {
      return try openRequest(Array(input) + random.boundaryFields(upTo: 23), &random)
    }
    let piece = Piece(
      form: input.first ?? 0, data: Array(input.dropFirst()), isLast: random.oneIn(2))
    var chain = PieceChain(key: Secret(keys.resultKeys[0]), id: keys.id)
    var reader = ResultReader(keys, mayRestart: random.oneIn(2), givesCursors: random.oneIn(2))
    try check((try? reader.open(question: Array(input))) == nil, "a forged question opens")
    try check((try? reader.resume(after: Text.hex(input))) == nil, "a forged cursor is accepted")
    let progress = reader.open(progress: valid(try? chain.seal(progress: piece)))
    try check(progress == nil || progress?.data == piece.data, "the report has changed")
    let sealed = QueuePiece(data: valid(try? chain.seal(piece)), last: piece.isLast)
    guard let pieces = try? reader.open(sealed).pieces else { return false }
    for piece in pieces where piece.isFailure {
      _ = AgentError(failure: piece.data, of: skill.address)
    }
    try check((try? reader.open(sealed)) != nil, "an attempt with the same result is refused")
    return true
  }

  /// The fields follow the session's own, which differ in each run.
  private mutating func openRequest(_ fields: [UInt8], _ random: inout SimRandom) throws(Finding)
    -> Bool
  {
    let head = session.head.encoded() + fields
    let odd = UInt32(truncatingIfNeeded: random.pick(Mutator.oddIntegers))
    let plain = Piece(
      form: 1, data: bigEndianBytes(random.oneIn(8) ? odd : UInt32(head.count)) + head, isLast: true
    )
    var chain = PieceChain(key: session.key, id: keys.id, authentication: session.authentication)
    let piece = QueuePiece(
      data: valid(try? chain.seal(plain, after: session.encapsulated)), last: true)
    let lease = QueueResponse(piece: piece, id: keys.id, keyID: session.keyID, tenant: "acme")
    guard let request = try? opener.open(lease, with: skill.keyring, at: skill.now) else {
      return false
    }
    try check(request.caller.name == "shop", "a caller has a name that it has not signed")
    let user: String = request.caller.user ?? ""
    try check(user == request.head.user && !user.utf8.contains(0), "a user is lost or has a NUL")
    _ = replays.begin(request.head, lease: 1, attempt: odd, at: skill.now)
    replays.endLease(1, random.pick([.answered, .returned]))
    return true
  }
}
