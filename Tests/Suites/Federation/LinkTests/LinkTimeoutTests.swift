import Base
import Testing

@testable import Link

/// One end of a link whose peer says no more, and the time by which what waits for it comes back.
@Suite("A peer that falls silent") struct LinkTimeoutTests {
  private static let start = Instant(nanoseconds: 1_000_000_000)
  private let patience = Interval.milliseconds(Limits.linkTimeoutMilliseconds)

  private struct End {
    var session: LinkSession<Int>
    var made: [LinkEffect<Int>] = []
    var now = LinkTimeoutTests.start
    /// By item: when it came back.
    var givenUp: [Int: Instant] = [:]
    private var wakeAt = Instant.distantFuture

    /// The end with the smaller id: it connects.
    init() {
      session = LinkSession(
        me: NodeID(1), peer: NodeID(2), incarnation: 1, at: now, into: &made)
    }

    mutating func greet() {
      session.receiveConnected(at: now, into: &made)
      let hello = LinkHello(
        node: NodeID(2), incarnation: 1, epoch: 1, versions: 1...1, heardIncarnation: 0,
        heardEpoch: 0, received: 0)
      session.receive(hello, at: now, into: &made)
    }

    private mutating func look() {
      for effect in made {
        switch effect {
        case .wake(let at): wakeAt = min(wakeAt, at)
        case .unreachable(let items): for item in items { givenUp[item] = now }
        default: break
        }
      }
      made = []
    }

    /// Calls the session whenever it asked for that, up to `end`; `work` is what the network does.
    mutating func pass(until end: Instant, _ work: (inout End) -> Void = { _ in }) {
      while true {
        work(&self)
        look()
        if wakeAt > end { break }
        now = max(now, wakeAt)
        wakeAt = .distantFuture
        session.receiveTick(at: now, into: &made)
      }
      now = end
    }
  }

  @Test(
    "What waits comes back ten seconds after the last word, however late the silence is noticed",
    arguments: [0, 500, 4_000, 8_500, 9_999, 10_000, 18_000] as [Int64])
  func silence(noticedAfter milliseconds: Int64) throws {
    var end = End()
    end.greet()
    #expect(end.session.isUp)
    let heard = end.now
    #expect(end.session.enqueue(7, bytes: 1, into: &end.made) == .taken)
    end.pass(until: heard + .milliseconds(milliseconds))
    #expect(end.givenUp.isEmpty)
    end.session.receiveDisconnected(at: end.now, heard: heard, into: &end.made)
    // The peer can be called, and does not answer.
    end.pass(until: heard + .seconds(30)) { end in
      if end.session.state == .connecting {
        end.session.receiveDisconnected(at: end.now, into: &end.made)
      }
    }
    let late = max(heard + patience, heard + .milliseconds(milliseconds))
    // The next look at it may be a moment later.
    let back = try #require(end.givenUp[7])
    #expect(back >= late && back - late < .milliseconds(Limits.linkFirstRetryMilliseconds))
    #expect(end.session.enqueue(8, bytes: 1, into: &end.made) == .unreachable)
  }

  @Test("A connection that opens and says no hello gives no more time")
  func greeting() {
    var end = End()
    end.greet()
    let heard = end.now
    _ = end.session.enqueue(7, bytes: 1, into: &end.made)
    end.session.receiveDisconnected(at: heard, heard: heard, into: &end.made)
    end.pass(until: heard + .seconds(30)) { end in
      if end.session.state == .connecting {
        end.session.receiveConnected(at: end.now, into: &end.made)
      }
    }
    #expect(end.givenUp == [7: heard + patience])
    // Its next word is welcome all the same.
    if end.session.state != .greeting { end.session.receiveConnected(at: end.now, into: &end.made) }
    let hello = LinkHello(
      node: NodeID(2), incarnation: 1, epoch: 1, versions: 1...1, heardIncarnation: 1,
      heardEpoch: 1, received: 0)
    end.session.receive(hello, at: end.now, into: &end.made)
    #expect(end.session.isUp)
    #expect(end.session.enqueue(9, bytes: 1, into: &end.made) == .taken)
  }
}
