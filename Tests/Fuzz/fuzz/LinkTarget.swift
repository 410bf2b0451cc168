import Base
import Codec
import Engine
import Link
import LinkMail
import Seeded

/// Frames between nodes: what is read is written again as it was.
struct LinkTarget: FuzzTarget {
  static let name = "link"
  static let wantedShare = 50_000
  /// A Welcome for one key package, and a GroupInfo of epoch 2.
  private static let bundle: CommitBundle = {
    let welcome: [UInt8] =
      [0, 1, 0, 3, 0, 1, 21, 16] + [UInt8](repeating: 7, count: 16) + [1, 0, 1, 0, 1, 0]
    let info: [UInt8] = [0, 1, 0, 4, 0, 1, 0, 1, 1, 9, 0, 0, 0, 0, 0, 0, 0, 2]
    guard let made = try? CommitBundle(welcomes: [welcome], groupInfo: info) else {
      preconditionFailure("a bundle that is not read")
    }
    return made
  }()
  let corpus: [[UInt8]]
  private var writer = ByteWriterBox()

  init() {
    let session = SessionID(77)
    let name = SlimName(c0: 1, c1: 2, c2: 3, idHigh: 4, idLow: 5)
    let frame = Bytes([0, 0, 0, 0, 60] + [UInt8](repeating: 0x5a, count: 60))
    let delivery = Delivery(
      sequence: 5, frame: frame, type: 1, mls: .application, epoch: 2, generation: 1, producer: 3,
      producerSequence: 4, wall: .zero, hasSuffix: true, publisher: session)
    let mail: [LinkMail] = [
      .opened(
        session, Principal(tenant: TenantID(1), org: "acme", key: RecordID(2)), .skytale),
      .channel(1, .skytale, name: "acme/ns/service"),
      .request(session, channel: 1, .publish(Publication(frame: frame, hasSuffix: true, type: 1))),
      .request(session, channel: 1, .publish(GroupRequest.publication(.groupInfo, token: 1))),
      .request(
        session, channel: 1,
        .publish(
          Publication(
            frame: frame, hasSuffix: true, type: 1, mls: .commit, epoch: 1,
            request: GroupRequest(.bundle(LinkTarget.bundle))))),
      .request(
        session, channel: 1,
        .subscribe(SubscribeRequest(start: .last(9), follow: true, limit: 0, token: 1))),
      .request(session, channel: 1, .unsubscribe), .credit(session, bytes: 9), .closed(session),
      .deliver([session, session], channel: 1, delivery),
      .event(session, .answer(1, token: 1, mls: .commit, .accepted(sequence: 1, duplicate: true))),
      .event(
        session, .answer(1, token: 1, mls: .none, .refused(Fault(.forbidden, "no"), winner: 1))),
      .event(session, .written(count: 3)), .event(session, .subscribed(1, token: 1, head: 2, nil)),
      .event(session, .subscribed(1, token: 1, head: 2, Fault(.notFound))),
      .event(session, .readEnded(1)), .event(session, .end(Fault(.revoked))),
      .event(session, .pause),
      .event(session, .resume), .notOwner(session, channel: 1, token: 1, revision: 7),
      .live(
        LinkMessage(
          family: .slimB, destination: name, isAnycast: true, repeats: true, hole: 10, hop: [1, 2],
          frame: frame, sequence: 3, sender: session)),
      .interest([SlimInterest(family: .slimA, name: name, count: 2)]), .sync(1), .synced(2),
      .slimReplay(session, .slimA, name), .slimReplayable(session, .slimB, name),
      .answers(session, channel: 1, token: 3, sequence: 4, count: 5),
    ]
    let hello = LinkHello(
      node: NodeID(1), incarnation: 2, epoch: 3, versions: 1...2, heardIncarnation: 4,
      heardEpoch: 5, received: 6)
    let frames: [LinkFrame] =
      mail.map { .mail(sequence: 9, $0) } + [
        .hello(hello), .acknowledged(8),
        .mails(first: 3, [.credit(session, bytes: 1), .deliver([session], channel: 1, delivery)]),
        .mails(first: 4, [.event(session, .pause), .event(session, .resume), .sync(2)]),
      ]
    corpus = frames.map { frame in
      var writer = ByteWriter()
      return Array(frame.encoded(&writer).array()[5...])
    }
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    guard let frame = try? LinkFrame(input) else { return false }
    let again = writer.encode(frame)
    try check(again.count >= 5 && again.count <= input.count + 16 + 5, "it grew")
    let second = again[5...].withUnsafeBytes { try? LinkFrame($0) }
    guard let second else { throw Finding("what was written is not read") }
    try check(writer.encode(second) == again, "it is not written the same twice")
    return true
  }
}

/// One buffer for all of a run.
private final class ByteWriterBox {
  private var writer = ByteWriter()
  func encode(_ frame: LinkFrame) -> [UInt8] { frame.encoded(&writer).array() }
}
