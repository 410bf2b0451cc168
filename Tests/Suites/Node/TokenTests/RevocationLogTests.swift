import Base
import Seeded
import Testing

@testable import Token

@Suite("Notices", .timeLimit(.minutes(10))) struct RevocationLogTests {
  private static func notice(_ dice: inout SimRandom) -> RevocationEntry {
    let tenant = TenantID(UInt64(1 + dice.below(6)))
    switch dice.below(4) {
    case 0: return .keyEnded(tenant, RecordID(UInt64(dice.below(9))))
    case 1:
      return .tenant(
        tenant, dice.below(2) == 0 ? .suspended : .deleted,
        created: Instant(nanoseconds: Int64(dice.below(3))))
    case 2: return .granted(ChannelID(high: 1, low: UInt64(dice.below(9))), tenant, org: "o")
    default: return .slow(tenant)
    }
  }

  /// Carries changes out as a host would, and says what stands by them.
  private struct Host {
    var stands: [RevocationEntry.Subject: RevocationEntry] = [:]
    mutating func carry(out lines: [RevocationLine]) {
      for line in lines { stands[line.revocation.subject] = line.stands ? line.revocation : nil }
    }
  }

  /// Reads on until there is no more; some pages get lost, some come twice.
  private static func read(
    _ book: RevocationLog, _ node: NodeID, _ board: inout RevocationLogs, _ host: inout Host,
    _ dice: inout SimRandom
  ) throws {
    for _ in 0..<1_000 {
      let place = board.place(node)
      let asked = try RevocationQuery(
        decoding: RevocationQuery(epoch: place.epoch, after: place.last).encoded)
      let page = try RevocationPage(
        decoding: book.page(epoch: asked.epoch, after: asked.after).encoded)
      if dice.below(10) == 0 { continue }
      if let lines = board.receive(page, from: node) { host.carry(out: lines) }
      if dice.below(10) == 0, let lines = board.receive(page, from: node) {
        host.carry(out: lines)
      }
      if board.place(node) == (book.epoch, book.last), !page.more { return }
    }
    Issue.record("the reading never comes to an end")
  }

  @Test("Whatever is said, lost, told twice or begun anew: after a reading all know what stands")
  func converges() throws {
    for seed in 0..<300 {
      var dice = SimRandom(seed: UInt64(seed))
      var books: [NodeID: RevocationLog] = [:]
      for n in 1...3 { books[NodeID(UInt64(n))] = RevocationLog(epoch: UInt64(1_000 * n)) }
      var board = RevocationLogs(epoch: 5)
      var host = Host()
      for _ in 0..<40 {
        let node = NodeID(UInt64(1 + dice.below(3)))
        switch dice.below(12) {
        case 0:
          // Its process starts again and says what its rows say.
          let all = (0..<dice.below(8)).map { _ in Self.notice(&dice) }
          books[node] = RevocationLog(epoch: UInt64(10_000 + dice.below(1_000_000)))
          for one in all { books[node]!.say(one) }
        case 1: books[node]!.replace((0..<dice.below(8)).map { _ in Self.notice(&dice) })
        case 2, 3, 4: try Self.read(books[node]!, node, &board, &host, &dice)
        default: books[node]!.say(Self.notice(&dice), stands: dice.below(3) > 0)
        }
      }
      for (node, book) in books { try Self.read(book, node, &board, &host, &dice) }
      var wanted: Set<RevocationEntry.Subject> = []
      for book in books.values {
        for line in book.page(epoch: 0, after: 0).lines where line.stands {
          wanted.insert(line.revocation.subject)
        }
      }
      #expect(Set(host.stands.keys) == wanted, "seed \(seed)")
      for subject in wanted { #expect(board.stands(subject)) }
    }
  }

  @Test("A book of many pages is read in order, also while it grows and shrinks")
  func pages() throws {
    var book = RevocationLog(epoch: 1)
    for n in 0..<10_000 { book.say(.keyEnded(TenantID(1), RecordID(UInt64(n)))) }
    for n in 0..<3_000 { book.say(.keyEnded(TenantID(1), RecordID(UInt64(n))), stands: false) }
    #expect(book.count == 7_000)
    var board = RevocationLogs(epoch: 2)
    var host = Host()
    var dice = SimRandom(seed: 1)
    let node = NodeID(9)
    let first = book.page(epoch: 0, after: 0)
    #expect(first.more && first.lines.count == RevocationLog.pageLines)
    let lines = board.receive(first, from: node)
    host.carry(out: try #require(lines))
    #expect(!board.isWhole(node))
    for n in 3_000..<9_000 { book.say(.keyEnded(TenantID(1), RecordID(UInt64(n))), stands: false) }
    try Self.read(book, node, &board, &host, &dice)
    #expect(board.isWhole(node) && host.stands.count == 1_000 && book.count == 1_000)
    let place = board.place(node)
    #expect(book.page(epoch: place.epoch, after: place.last).lines.isEmpty)
  }

  @Test(
    "What one node takes back stands while another says it, and a node that is gone says nothing")
  func several() throws {
    let ended = RevocationEntry.granted(ChannelID(high: 1, low: 1), TenantID(4), org: "o")
    var board = RevocationLogs(epoch: 1)
    var a = RevocationLog(epoch: 2)
    var b = RevocationLog(epoch: 3)
    a.say(ended)
    b.say(ended)
    let first = board.receive(a.page(epoch: 0, after: 0), from: NodeID(1))
    #expect(first?.count == 1)
    _ = board.receive(b.page(epoch: 0, after: 0), from: NodeID(2))
    a.say(ended, stands: false)
    let second = board.receive(a.page(epoch: 2, after: 1), from: NodeID(1))
    #expect(second == [])
    #expect(board.stands(ended.subject))
    let gone = board.forget(NodeID(2))
    #expect(gone == [RevocationLine(ended, stands: false)])
    #expect(!board.stands(ended.subject))
    let late = board.receive(b.page(epoch: 3, after: 1), from: NodeID(2))
    #expect(late == nil, "not from its start")
  }

  @Test("A silent node keeps the notices that only it gives, and an heir can take back the others")
  func shared() {
    var board = RevocationLogs(epoch: 1)
    var silent = RevocationLog(epoch: 2)
    var heir = RevocationLog(epoch: 3)
    let moved = RevocationEntry.slow(TenantID(1))
    let kept = RevocationEntry.slow(TenantID(2))
    silent.replace([moved, kept])
    heir.say(moved)
    _ = board.receive(silent.page(epoch: 0, after: 0), from: NodeID(1))
    _ = board.receive(heir.page(epoch: 0, after: 0), from: NodeID(2))
    let ended = board.supersede(NodeID(1))
    #expect(ended == [])
    heir.say(moved, stands: false)
    let changes = board.receive(heir.page(epoch: 3, after: 1), from: NodeID(2))
    #expect(changes == [RevocationLine(moved, stands: false)])
    #expect(board.stands(kept.subject))
  }

  @Test(
    "A grant that a new owner withdraws ends, whenever its log is read", arguments: [false, true])
  func withdrawnByNewOwner(isReadFirst: Bool) {
    var board = RevocationLogs(epoch: 1)
    var silent = RevocationLog(epoch: 2)
    var newOwner = RevocationLog(epoch: 3)
    let channel = ChannelID(high: 1, low: 2)
    let grant = RevocationEntry.granted(channel, TenantID(1), org: "guest")
    let kept = RevocationEntry.granted(channel, TenantID(2), org: "other")
    silent.replace([grant, kept])
    _ = board.receive(silent.page(epoch: 0, after: 0), from: NodeID(1))
    // The new owner has once withdrawn the grant that the silent node has given later.
    newOwner.say(kept)
    newOwner.say(.granted(channel, TenantID(2), org: ""), stands: false)
    _ = board.receive(newOwner.page(epoch: 0, after: 0), from: NodeID(2))
    newOwner.say(grant)
    newOwner.say(.granted(channel, TenantID(1), org: ""), stands: false)
    var changes = isReadFirst ? [] : board.supersede(NodeID(1))
    changes += board.receive(newOwner.page(epoch: 3, after: 2), from: NodeID(2)) ?? []
    if isReadFirst { changes += board.supersede(NodeID(1)) }
    #expect(changes == [RevocationLine(grant, stands: false)])
    #expect(!board.stands(grant.subject))
    #expect(board.stands(kept.subject))
  }

  @Test("A log that a failover has dropped still counts as read, and half a log does not")
  func droppedLog() {
    var board = RevocationLogs(epoch: 1)
    var other = RevocationLog(epoch: 2)
    other.replace((0...RevocationLog.pageLines).map { .slow(TenantID(UInt64($0))) })
    let first = other.page(epoch: 0, after: 0)
    _ = board.receive(first, from: NodeID(1))
    #expect(!board.wasWhole(NodeID(1)))
    _ = board.receive(other.page(epoch: 2, after: first.to), from: NodeID(1))
    _ = board.forget(NodeID(1))
    #expect(board.wasWhole(NodeID(1)) && !board.isWhole(NodeID(1)))
  }

  @Test("Saying the same again tells nobody anything")
  func again() {
    var board = RevocationLogs(epoch: 1)
    let notice = RevocationEntry.slow(TenantID(3))
    let news = [false, true, true, false, false].map { board.say(notice, stands: $0) }
    #expect(news == [false, true, false, true, false])
    #expect(board.own.last == 2 && board.own.count == 0)
  }
}
