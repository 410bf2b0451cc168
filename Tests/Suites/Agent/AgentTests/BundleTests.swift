import Base
import BaseCrypto
import ChannelMessages
import Testing

@testable import AgentKit
@testable import CallClient
@testable import CallCrypto

/// With other tests, this suite proves the following. A job's tokens are few log entries, and the upload of a request beyond
/// `max_input` stops.
@Suite("Bundles of a streamed result", .timeLimit(.minutes(1)))
struct BundleTests {
  private let start = Instant.zero + .seconds(1)
  private let keys = CallKeys(
    id: [1], resultKeys: [Random.bytes(16)], digestKey: [], hasGenerations: false)

  private func part(_ number: Int, bytes: Int = 100) -> Piece {
    Piece(
      form: 1 | Piece.streamed, data: .init(repeating: UInt8(number), count: bytes), isLast: false)
  }

  /// Reads one attempt whose handler yields these parts at once, and returns those that the program gets.
  private func read(
    _ numbers: [Int], bytes: Int = 100, bundled: Bool, by reader: inout ResultReader
  ) throws -> [Int] {
    var bundler = ResultBundler(isEnabled: bundled)
    var chain = PieceChain(key: Secret(keys.resultKeys[0]), id: keys.id)
    var pieces = numbers.flatMap { bundler.add(part($0, bytes: bytes), at: start) }
    pieces += bundler.release(at: start)
    return try pieces.enumerated().flatMap { index, piece in
      let sealed = QueuePiece(index: UInt32(index), data: try chain.seal(piece))
      return try reader.open(sealed).pieces.map { Int($0.data[0]) }
    }
  }

  @Test("Only a small part that closely follows another waits, and the order stays")
  func waiting() {
    var bundler = ResultBundler(isEnabled: true)
    let later = start + ResultBundler.pause
    let sent = [
      bundler.add(part(0), at: start), bundler.add(part(1), at: later),
      bundler.add(part(2), at: later), bundler.add(part(3), at: later),
      bundler.add(part(4, bytes: 2_000), at: later),
    ]
    #expect(sent.map(\.count) == [1, 1, 0, 0, 2])
    #expect(
      sent.joined().flatMap { PieceBundle.unpack($0) ?? [] }.map { $0.data[0] } == [0, 1, 2, 3, 4])
    let stored = [bundler.receiveStored(2), bundler.receiveStored(1), bundler.receiveStored(1)]
    #expect(stored == [2, 2, 1])
  }

  /// Yields 200 parts of a job, 25 ms apart. Returns the number of pieces that leave, and the longest wait of a part.
  private func pace(isUnread: Bool, deadline: Instant = .distantFuture) -> (
    pieces: Int, milliseconds: Int
  ) {
    var bundler = ResultBundler(isEnabled: true, deadline: deadline)
    bundler.noteReaders(in: QueueResponse(kind: .stored, keyed: true, unread: isUnread))
    var waits: [Int] = []
    for time in 0...5_200 {
      let now = start + .milliseconds(Int64(time))
      var sent = time % 40 == 0 ? bundler.releaseIfDue(at: now) : []
      if time % 25 == 0, time < 5_000 { sent += bundler.add(part(time / 25), at: now) }
      waits += sent.map { time - 25 * Int(PieceBundle.unpack($0)![0].data[0]) }
    }
    #expect(!bundler.isHolding)
    return (waits.count, waits.max()!)
  }

  @Test("A job's paced parts wait for long only without a reader, and not near the deadline")
  func pacedJob() {
    let unread = pace(isUnread: true)
    #expect(unread.pieces == 22 && unread.milliseconds <= 1_000)
    let followed = pace(isUnread: false)
    #expect(followed.pieces < 140 && followed.milliseconds <= 40)
    #expect(pace(isUnread: true, deadline: start + .seconds(1)).milliseconds <= 40)
  }

  @Test("A second attempt continues a stream, however it is bundled", arguments: [false, true])
  func secondAttempt(bundled: Bool) throws {
    var reader = ResultReader(keys, mayRestart: false)
    #expect(try read(Array(0..<50), bundled: bundled, by: &reader) == Array(0..<50))
    #expect(try read(Array(0..<9), bundled: true, by: &reader).isEmpty)
    #expect(try read(Array(0..<70), bundled: !bundled, by: &reader) == Array(50..<70))
    let failure = #expect(throws: AgentError.self) {
      try read([9] + Array(1..<80), bundled: true, by: &reader)
    }
    #expect(failure?.code == "stream_diverged")
  }

  @Test("A second attempt has to repeat large parts too", arguments: [255, 70_000])
  func largeParts(bytes: Int) throws {
    var reader: ResultReader = ResultReader(keys, mayRestart: false)
    #expect(try read([0, 1], bytes: bytes, bundled: false, by: &reader) == [0, 1])
    #expect(try read([0, 1, 2], bytes: bytes, bundled: false, by: &reader) == [2])
    let failure: AgentError? = #expect(throws: AgentError.self) {
      try read([1, 0, 2, 3], bytes: bytes, bundled: false, by: &reader)
    }
    #expect(failure?.code == "stream_diverged")
  }

  @Test("The relay gets credit for a bundle when its last part is taken")
  func credit() throws {
    var reader = ResultReader(keys, mayRestart: true)
    let finished = try read([0, 1, 2, 3], bundled: true, by: &reader).map { _ in reader.take() }
    #expect(finished == [true, false, false, true])
  }

  @Test("A malformed bundle is refused")
  func malformed() {
    let tooMany = [[UInt8]](repeating: [0x41, 0, 0], count: PieceBundle.mostPieces + 1)
    let wrong: [[UInt8]] = [
      [], [0x41, 0], [0x41, 0, 2, 7], [0x44, 0, 0], Array(tooMany.joined()),
    ]
    for data in wrong {
      #expect(PieceBundle.unpack(Piece(form: PieceBundle.form, data: data, isLast: true)) == nil)
    }
  }
}
