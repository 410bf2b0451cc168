import Base
import Digest
import Testing

@testable import Token

@Suite("The creator of a channel", .timeLimit(.minutes(10))) struct CreatorTests {
  private let name = "acme/team/room"
  private var bench = TokenBench()
  private let acme: TokenCaller

  init() throws { acme = try bench.tenant("acme") }

  private mutating func claim(
    _ creator: String, replace: Bool = false, by caller: TokenCaller? = nil
  ) throws -> ChannelClaim {
    let reply = try bench.ask(
      caller ?? acme, .claimChannel(name: name, creator: creator, replace: replace))
    guard case .claim(_, _, let claim) = reply else { throw TokenBench.Unexpected() }
    return claim
  }

  private var rows: [[UInt8]: [UInt8]] {
    bench.disk[.tokens]!.filter { $0.key.first == RowKind.channel }
  }

  @Test("The first creator keeps the channel over restarts, until it is replaced or released")
  mutating func life() throws {
    #expect(try claim("\u{e9}") == .granted(to: "\u{e9}"))
    bench.restart()
    #expect(try claim("\u{e9}") == .granted(to: "\u{e9}"))
    #expect(try claim("e\u{301}") == .taken(by: "\u{e9}"), "names are bytes")
    #expect(try claim("bob", replace: true) == .granted(to: "bob"))
    #expect(try claim("alice") == .taken(by: "bob"))
    _ = try bench.ask(acme, .releaseChannel(name: name))
    bench.restart()
    #expect(try claim("carol") == .granted(to: "carol"))
    #expect(try claim("bob") == .taken(by: "carol"))
    #expect(bench.engine.damagedRows == 0)
  }

  @Test("A channel without a record gets one only by replace")
  mutating func unrecorded() throws {
    #expect(try bench.fault(acme, .releaseChannel(name: name)) == .notFound)
    _ = try bench.ask(acme, .registerChannel(name: name))
    #expect(try claim("alice") == .unrecorded && claim("bob") == .unrecorded)
    #expect(try claim("bob", replace: true) == .granted(to: "bob"))
    _ = try bench.ask(acme, .registerChannel(name: name))
    #expect(try claim("alice") == .taken(by: "bob"))
  }

  @Test("Of two claims at once one is granted")
  mutating func race() throws {
    bench.holdsWrites = true
    let calls = ["a", "b"].map {
      bench.send(acme, .claimChannel(name: name, creator: $0, replace: false))
    }
    bench.finishWrites()
    guard case .success(.claim(_, true, .granted))? = bench.replies[calls[0]],
      case .success(.claim(_, false, .taken(by: "a")))? = bench.replies[calls[1]]
    else { throw TokenBench.Unexpected() }
  }

  @Test("A guest hears that the channel is taken, and a stranger nothing")
  mutating func others() throws {
    let guest = try bench.tenant("guest")
    let stranger = try bench.tenant("stranger")
    _ = try bench.admin(.grant(channel: name, org: "guest"))
    #expect(try claim("g", replace: true, by: guest) == .taken(by: nil))
    _ = try claim("alice", replace: true)
    #expect(try claim("alice", replace: true, by: guest) == .taken(by: "alice"))
    #expect(try bench.fault(guest, .releaseChannel(name: name)) == .forbidden)
    #expect(
      try bench.fault(stranger, .claimChannel(name: name, creator: "s", replace: true))
        == .forbidden)
    for bad in ["", String(repeating: "x", count: Limits.identityBytes + 1)] {
      #expect(
        try bench.fault(acme, .claimChannel(name: name, creator: bad, replace: true)) == .badRequest
      )
    }
  }

  @Test("The record lies in its tenant's slot, and goes with the channel and the tenant")
  mutating func ends() throws {
    _ = try claim("alice")
    let ranges = TokenRows.ranges(TenantID(org: "acme").slot)
    #expect(rows.count == 2)
    for key in rows.keys {
      #expect(
        ranges.contains {
          !key.lexicographicallyPrecedes($0.from) && key.lexicographicallyPrecedes($0.to)
        })
    }
    #expect(
      rows.compactMap { TokenRows.channel(Row(key: $0.key, value: $0.value))?.name } == [name])
    _ = try bench.ask(acme, .endChannel(name: name))
    #expect(rows.isEmpty)
    #expect(try claim("bob") == .granted(to: "bob"))
    _ = try bench.admin(.deleteTenant(org: "acme"))
    #expect(rows.isEmpty)
  }

  @Test("A record that an older node left behind does not pass to the next registration")
  mutating func orphan() throws {
    _ = try claim("alice")
    let channel = try #require(rows.keys.min { $0.count < $1.count })
    bench.disk[.tokens]![channel] = nil
    bench.restart()
    bench.pass(.seconds(1))
    _ = try bench.ask(acme, .registerChannel(name: name))
    bench.restart()
    #expect(try claim("alice") == .unrecorded)
  }
}
