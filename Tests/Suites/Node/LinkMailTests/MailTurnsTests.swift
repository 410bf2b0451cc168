import Base
import Engine
import LinkMail
import Testing

/// With other tests, this suite proves the following. Tenants share a slow link between nodes, and `check` names the link.
@Suite("Mail on a slow link") struct MailTurnsTests {
  private final class Way {
    var turns = MailTurns()
    var assembly = MailAssembly()
    private var sent: [[UInt8]] = []
    private(set) var steps = 0

    func send(_ mail: LinkMail, of tenant: String = "", isSlim: Bool = false) {
      sent.append(encoded(mail))
      turns.append(mail, cost: encoded(mail).count, tenant: tenant, isSlim: isSlim)
    }

    /// Returns the indexes of the next mails that arrive.
    func receive(_ count: Int = .max, mayCut: Bool = true) throws -> [Int] {
      var arrived: [Int] = []
      while arrived.count < count, var mail = turns.next(mayCut: mayCut) {
        steps += 1
        if case .part(let part) = mail {
          guard let whole = try assembly.receive(part) else { continue }
          mail = whole
        }
        arrived.append(try #require(sent.firstIndex(of: encoded(mail))))
      }
      return arrived
    }

    private func encoded(_ mail: LinkMail) -> [UInt8] {
      var writer = ByteWriter()
      mail.write(&writer)
      return writer.bytes.array()
    }
  }

  private func frame(_ count: Int) -> Bytes {
    Bytes([0] + bigEndianBytes(UInt32(count)) + (0..<count).map { UInt8($0 % 251) })
  }

  private func publish(by session: UInt64, to channel: UInt32, bytes: Int = 10) -> LinkMail {
    let publication = Publication(frame: frame(bytes), hasSuffix: false, type: 1)
    return .request(SessionID(session), channel: channel, .publish(publication))
  }

  @Test("A small mail waits for one part of another tenant's many large ones") func fair() throws {
    let way = Way()
    for n in 0..<10 { way.send(publish(by: UInt64(n), to: UInt32(n), bytes: 30_000), of: "acme") }
    way.send(publish(by: 10, to: 10), of: "globex")
    #expect(try way.receive(1) == [10])
    #expect(way.steps == 2)
    #expect(try way.receive() == Array(0..<10))
    #expect(way.turns.isEmpty)
  }

  @Test("Only mail of another session and channel passes a publish") func publishes() throws {
    let way = Way()
    way.send(publish(by: 1, to: 1, bytes: 50_000), of: "acme")
    way.send(publish(by: 1, to: 2), of: "globex")
    way.send(.channel(2, .skytale, name: "initech/a/b"), of: "initech")
    way.send(publish(by: 2, to: 2), of: "initech")
    way.send(.closed(SessionID(2)))
    way.send(.event(SessionID(1), .readEnded(1)))
    way.send(publish(by: 3, to: 3), of: "acme")
    #expect(try way.receive() == [5, 6, 0, 1, 2, 3, 4])
  }

  @Test("A delivery holds the later mail of all its sessions, and SLIM keeps its order")
  func deliveries() throws {
    let way = Way()
    let delivery = Delivery(
      sequence: 1, frame: frame(50_000), type: 0, mls: .none, epoch: 0, generation: 0, producer: 0,
      producerSequence: 0, wall: .zero, hasSuffix: false)
    way.send(.deliver([SessionID(1), SessionID(2)], channel: 1, delivery), of: "a", isSlim: true)
    way.send(.event(SessionID(2), .pause))
    way.send(.sync(1))
    way.send(.event(SessionID(3), .pause))
    #expect(try way.receive() == [3, 0, 1, 2])
  }

  @Test("An older node gets no parts") func older() throws {
    let way = Way()
    way.send(publish(by: 1, to: 1, bytes: 50_000))
    #expect(try way.receive(mayCut: false) == [0])
    #expect(way.steps == 1)
  }

  @Test("A gap between parts is refused") func gap() {
    let way = Way()
    way.send(publish(by: 1, to: 1, bytes: 50_000))
    _ = way.turns.next(mayCut: true)
    #expect(throws: ReadError.self) { try way.receive() }
    #expect(way.turns.takeAll().count == 1)
    #expect(way.turns.isEmpty)
  }
}
