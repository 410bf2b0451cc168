import Base
import ClusterMessages
import Codec
import Testing
import Token

@testable import Accounts

@Suite("Revocation logs between nodes") struct RevocationWireTests {
  private static let tenant = TenantID(.max - 1)
  private static let notices: [RevocationEntry] =
    [
      .keyEnded(tenant, RecordID(7)), .slow(tenant),
      .granted(ChannelID(high: .max, low: 9), tenant, org: "acme"),
    ]
    + [TenantState.active, .suspended, .deleted].map {
      .tenant(tenant, $0, created: Instant(nanoseconds: 11))
    }

  @Test("Every kind of notice arrives as it was sent", arguments: RevocationWire.allCases)
  func roundTrip(_ wire: RevocationWire) {
    let lines = Self.notices.flatMap {
      [RevocationLine($0, stands: true), RevocationLine($0, stands: false)]
    }
    let page = RevocationPage(epoch: .max, from: 3, to: 15, lines: lines, more: true)
    #expect(wire.page(wire.encode(page)) == page)
    let query = RevocationQuery(epoch: .max, after: 15)
    #expect(wire.query(wire.encode(query)) == query)
  }

  @Test(
    "A page that moves no reader on, or breaks a bound, is refused",
    arguments: RevocationWire.allCases)
  func malformed(_ wire: RevocationWire) {
    let slow = RevocationLine(.slow(Self.tenant), stands: true)
    let org = String(repeating: "a", count: Limits.channelNameBytes + 1)
    let long = RevocationLine(
      .granted(ChannelID(high: 1, low: 2), Self.tenant, org: org), stands: true)
    let crowd = Array(repeating: slow, count: RevocationLog.pageLines + 1)
    for page in [
      RevocationPage(epoch: 1, from: 3, to: 3, lines: [], more: true),
      RevocationPage(epoch: 1, from: 3, to: 2, lines: [], more: false),
      RevocationPage(epoch: 1, from: 0, to: 1, lines: [long], more: false),
      RevocationPage(epoch: 1, from: 0, to: 9_999, lines: crowd, more: false),
    ] {
      #expect(wire.page(wire.encode(page)) == nil)
    }
  }

  @Test("A restored node's question and its answer keep their released layout") func restore()
    throws
  {
    func wide(_ value: UInt8) -> [UInt8] { [0, 0, 0, 0, 0, 0, 0, value] }
    let (head, key): ([UInt8], [UInt8]) = ([1] + wide(5) + wide(6), [0, 0, 0, 1, 7])
    let question = RevokedQuestion(since: Instant(nanoseconds: 5), highest: 6, after: [7])
    #expect(question.encoded == head + key)
    #expect(try RevokedQuestion(decoding: head + key) == question)
    let lines = [RevocationLine(.slow(Self.tenant), stands: true)]
    let answer = RevokedAnswer(
      lacksSince: question.since, highest: 6, next: [7], signingKeys: [8], lines: lines)
    let start: [[UInt8]] = [head, [1], key, [0, 0, 0, 1, 8]]
    #expect(answer.encoded.starts(with: start.joined()))
    #expect(try RevokedAnswer(decoding: answer.encoded).encoded == answer.encoded)
    let last = try RevokedAnswer(decoding: RevokedAnswer().encoded)
    #expect(last.next == nil && last.lacksSince == nil)
  }

  @Test("Guests' names arrive, but not at a released node") func guests() {
    let org = String(repeating: "a", count: 63) + "@relay.example.org"
    let lines = [
      RevocationEntry.keyEnded(Self.tenant, RecordID(7), guest: org),
      .granted(ChannelID(high: 1, low: 2), Self.tenant, org: org),
    ].map { RevocationLine($0, stands: true) }
    let page = RevocationPage(epoch: 1, from: 0, to: 2, lines: lines, more: false)
    let read = [RevocationWire.messages, .released].map { $0.page($0.encode(page))?.lines }
    #expect(read == [lines, [RevocationLine(.keyEnded(Self.tenant, RecordID(7)), stands: true)]])
  }

  @Test("A notice of a later version is passed over, and the reader moves on")
  func laterKind() {
    let sent = ClusterBookPage(
      epoch: 1, through: 2,
      notices: [ClusterNotice(kind: .init(rawValue: 99)), ClusterNotice(kind: .slow, tenant: 5)])
    let page = RevocationWire.messages.page(sent.encoded())
    #expect(page?.to == 2 && page?.lines == [RevocationLine(.slow(TenantID(5)), stands: true)])
  }
}
