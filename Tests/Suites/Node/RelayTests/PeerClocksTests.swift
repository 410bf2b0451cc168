import AdminMessages
import Base
import Codec
import Ring
import Testing

@testable import ControlPlane
@testable import Operations

@Suite("Clocks and lists of other nodes")
struct PeerClocksTests {
  private let peer = NodeID(7)
  private let wall = Instant(nanoseconds: 1_800_000_000_000_000_000)

  /// `asked` and `heard`: milliseconds of the monotonic clock. `theirs`: milliseconds that their clock is ahead, and
  /// after the question that it was read.
  private func hear(
    _ clocks: inout PeerClocks, asked: Int64, heard: Int64, theirs: Int64, read: Int64
  ) {
    let start = Instant(nanoseconds: asked * 1_000_000)
    let now = Instant(nanoseconds: heard * 1_000_000)
    let begun = wall + .milliseconds(asked)
    clocks.receive(
      begun + .milliseconds(read + theirs), from: peer, asked: start,
      at: Now(monotonic: now, wall: wall + .milliseconds(heard)))
  }

  @Test(
    "The truth is within half a round trip, wherever in it the clock was read",
    arguments: [0, 3_000, -90_000] as [Int64], [0, 50, 200, 400] as [Int64])
  func within(_ ahead: Int64, _ read: Int64) throws {
    var clocks = PeerClocks()
    hear(&clocks, asked: 1_000, heard: 1_400, theirs: ahead, read: read)
    let found = try #require(clocks.reading(of: peer, at: Instant(nanoseconds: 1_400_000_000)))
    #expect(found.error == .milliseconds(200))
    #expect(abs(found.ahead.nanoseconds - ahead * 1_000_000) <= found.error.nanoseconds)
  }

  @Test("The quickest answer of the last while counts; old ones are forgotten")
  func quickest() {
    var clocks = PeerClocks()
    hear(&clocks, asked: 0, heard: 10, theirs: 5_000, read: 5)
    hear(&clocks, asked: 1_000, heard: 1_900, theirs: 5_000, read: 900)
    let soon = Instant(nanoseconds: 2_000_000_000)
    #expect(clocks.reading(of: peer, at: soon)?.ahead == .milliseconds(5_000))
    #expect(clocks.largest(at: soon) == .milliseconds(4_995))
    #expect(clocks.reading(of: peer, at: soon + .seconds(60)) == nil)
    #expect(clocks.largest(at: soon + .seconds(60)) == Interval(nanoseconds: 0))
    clocks.forget(peer)
    #expect(clocks.reading(of: peer, at: soon) == nil)
  }

  @Test("A clock that has been set right is not reported by its quicker earlier answer")
  func setRight() {
    var clocks = PeerClocks()
    hear(&clocks, asked: 0, heard: 10, theirs: 5_000, read: 5)
    hear(&clocks, asked: 1_000, heard: 1_100, theirs: 0, read: 50)
    #expect(clocks.largest(at: Instant(nanoseconds: 2_000_000_000)) == Interval(nanoseconds: 0))
  }

  private func page(_ ids: [Int], next: Bool) -> AdminListChannelsResponse {
    var out = AdminListChannelsResponse()
    out.channels = ids.map { AdminChannel(name: "c\($0)", channelID: "\(100 + $0)") }
    if next { out.next = "c\(ids.last!)" }
    return out
  }

  @Test(
    "Pages of several nodes are one page in order, that ends where one of them may go on",
    arguments: [
      ([([1, 4], false), ([2, 3], false)], 10, [1, 2, 3, 4], ""),
      ([([1, 4], false), ([2, 3], false)], 3, [1, 2, 3], "c3"),
      ([([1, 2], true), ([3, 9], false)], 10, [1, 2], "c2"),
      ([([1, 2], false), ([2, 3], false)], 10, [1, 2, 3], ""), ([([], false)], 10, [], ""),
    ] as [([([Int], Bool)], Int, [Int], String)])
  func pages(_ parts: [([Int], Bool)], _ limit: Int, _ ids: [Int], _ next: String) {
    let merged = ChannelPages.merge(parts.map { page($0.0, next: $0.1) }, limit: limit)
    #expect(merged.channels.map(\.name) == ids.map { "c\($0)" })
    #expect(merged.next == next)
  }

  @Test("A page that is too long for a call is cut, and says where it goes on")
  func fits() {
    let long = page(Array(1...100), next: false)
    let cut = ChannelPages.fit(long, bytes: long.encoded().count / 3)
    #expect(cut.channels.count == 25 && cut.next == "c25")
    #expect(ChannelPages.fit(long) == long)
  }
}
