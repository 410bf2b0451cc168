import Base
import Digest
import Testing

@testable import Token

@Suite("Parked and batched calls of a join", .timeLimit(.minutes(10))) struct ParkingTests {
  private let name = "acme/team/room"
  private var bench = TokenBench()
  private let acme: TokenCaller
  private let guest: TokenCaller
  private let invite: String

  init() throws {
    acme = try bench.tenant("acme")
    guest = try bench.tenant("guest")
    invite = try bench.invite(acme, name, uses: 1_000)
  }

  private mutating func join() throws -> String { try bench.joined(guest, name, invite) }

  private mutating func wait(limit: Int = 1, seconds: Int = 25, by caller: TokenCaller? = nil)
    -> UInt64
  {
    bench.send(caller ?? acme, .awaitPending(channel: name, limit: limit, seconds: seconds))
  }

  /// The ids of an answer; nil while the call is parked.
  private func served(_ call: UInt64) -> [String]? {
    guard case .success(.pendingBatch(let list, _))? = bench.replies[call] else { return nil }
    return list.map(\.id)
  }

  private func fault(_ call: UInt64) -> FaultCode? {
    guard case .failure(let fault)? = bench.replies[call] else { return nil }
    return fault.code
  }

  @Test("A join wakes the newest call once it is written, and the end of its lease the next")
  mutating func wakes() throws {
    let old = wait()
    let new = wait()
    bench.holdsWrites = true
    bench.send(guest, bench.join(name, invite))
    #expect(bench.engine.parkedCount == 2)
    bench.finishWrites()
    #expect(served(new)?.count == 1)
    bench.live(seconds: Limits.pendingLeaseSeconds - 1)
    #expect(served(old) == nil)
    bench.live(seconds: 1)
    #expect(served(old) == served(new) && bench.engine.parkedCount == 0)
  }

  @Test("Calls with limit 0 all wake, and hide nothing from a later one")
  mutating func watches() throws {
    let calls = [wait(limit: 0), wait(limit: 0)]
    let id = try join()
    for call in calls {
      guard case .success(.pendingBatch(let list, available: 1))? = bench.replies[call],
        list.isEmpty
      else {
        throw TokenBench.Unexpected()
      }
    }
    let later = wait()
    #expect(served(later) == [id])
  }

  @Test("A call ends empty at its deadline, which is bounded", arguments: [0, 3, Int.max])
  mutating func deadline(seconds: Int) {
    let call = wait(seconds: seconds)
    for _ in 0..<min(seconds, JoinLimits.waitSeconds) {
      #expect(served(call) == nil)
      bench.live(seconds: 1)
    }
    #expect(served(call) == [])
  }

  @Test("A batch has the oldest requests, bounded in number and bytes; a plain poll has one")
  mutating func batches() throws {
    let ids = try (0..<JoinLimits.batch + 3).map { _ in try join() }
    let call = wait(limit: .max)
    #expect(served(call) == Array(ids.prefix(JoinLimits.batch)))
    #expect(try bench.poll(acme, name).map(\.id) == [ids[JoinLimits.batch]])
    let large = TokenBench.keyPackage + [UInt8](repeating: 0, count: Limits.keyPackageBytes - 7)
    for _ in 0..<20 {
      bench.send(guest, .join(channel: name, token: invite, keyPackage: large, identity: ""))
    }
    guard
      case .pendingBatch(let list, available: 5) = try bench.ask(
        acme, .awaitPending(channel: name, limit: 99, seconds: 0))
    else { throw TokenBench.Unexpected() }
    #expect(list.count == 17)
  }

  @Test("A joiner that waits does not expire, and one write wakes all joiners of a Welcome")
  mutating func welcomes() throws {
    let ids = [try join(), try join(), try join()]
    for _ in 0..<5 {
      for id in ids { bench.send(guest, .awaitWelcome(request: id, seconds: 30)) }
      bench.live(seconds: 30)
    }
    _ = try bench.ask(acme, .putWelcome(request: ids[2], welcome: [9]))
    let calls = ids.prefix(2).map { bench.send(guest, .awaitWelcome(request: $0, seconds: 30)) }
    #expect(bench.engine.parkedCount == 2)
    let batch = TokenAction.putWelcomes(requests: ["jr_none", ids[0]] + ids, welcome: [1])
    guard case .welcomesStored([]) = try bench.ask(guest, batch) else {
      throw TokenBench.Unexpected()
    }
    for caller in [bench.bearer(try bench.jwt(acme)), acme] {
      guard case .welcomesStored(let stored) = try bench.ask(caller, batch) else {
        throw TokenBench.Unexpected()
      }
      #expect(stored == Array(ids.prefix(2)))
    }
    for call in calls {
      guard case .success(.welcome(_, .completed, [1]))? = bench.replies[call] else {
        throw TokenBench.Unexpected()
      }
    }
    #expect(try bench.welcome(guest, ids[2]).1 == [9])
    let large = [UInt8](repeating: 1, count: Limits.welcomeBytes)
    #expect(try bench.fault(acme, .putWelcomes(requests: ids + ids, welcome: large)) == .tooLarge)
    #expect(try bench.fault(acme, .putWelcomes(requests: [], welcome: [1])) == .badRequest)
  }

  @Test("A change with a JWT waits for the other changes of its tenant")
  mutating func lock() throws {
    let id = try join()
    let jwt = bench.bearer(try bench.jwt(acme))
    bench.holdsWrites = true
    bench.send(acme, .putWelcome(request: id, welcome: [1]))
    bench.send(jwt, .putWelcomes(requests: [id], welcome: [2]))
    bench.finishWrites()
    #expect(try bench.welcome(guest, id).1 == [1])
  }

  @Test("The end of a channel, a key or a tenant refuses the calls that depend on it")
  mutating func refusals() throws {
    let id = try join()
    let joiner = bench.send(guest, .awaitWelcome(request: id, seconds: 25))
    let member = wait(by: guest)
    _ = try bench.ask(acme, .endChannel(name: name))
    #expect(fault(joiner) == .notFound && fault(member) == .forbidden)
    let revoked = wait()
    bench.engine.refuseParked(of: { $0.org == "acme" }, Fault(.keyRevoked), into: &bench.effects)
    bench.drain()
    let deleted = wait()
    _ = try bench.admin(.deleteTenant(org: "acme"))
    #expect(fault(revoked) == .keyRevoked && fault(deleted) == .unauthorized)
  }

  @Test("A slot's move and a drain answer at once, and a draining node parks nothing")
  mutating func releases() {
    let moved = wait()
    let other = bench.send(guest, .awaitPending(channel: "guest/a/b", limit: 1, seconds: 9))
    bench.engine.releaseParked(about: { $0 == TenantID(org: "acme") }, into: &bench.effects)
    bench.drain()
    #expect(served(moved) == [] && served(other) == nil)
    bench.engine.stopParking(into: &bench.effects)
    let late = wait()
    #expect(served(other) == [] && served(late) == [])
  }

  @Test("A tenant parks a bounded number of calls, and leaves room for others")
  func bound() {
    var parked = ParkedCalls()
    func call(_ org: String) -> ParkedCalls.Call {
      let principal = Principal(tenant: TenantID(org: org), org: org, key: RecordID(1))
      return ParkedCalls.Call(
        request: TokenRequest(acme, .authenticate),
        wait: ParkedCalls.Wait(event: .request(ChannelID(high: 1, low: 2)), principal: principal),
        deadline: .zero)
    }
    let own = call("acme")
    let taken = (0...UInt64(JoinLimits.parkedPerTenant)).count { parked.add(own, token: $0) }
    let isOtherParked = parked.add(call("other"), token: .max)
    _ = parked.remove(0)
    let hasRoomAgain = parked.add(own, token: 0)
    #expect(taken == JoinLimits.parkedPerTenant && isOtherParked && hasRoomAgain)
  }
}
