import Base
import Digest
import Loop
import Report
import TestKit
import Testing
import Token

@testable import Accounts
@testable import Operations
@testable import Relay

@Suite("Claims and parked calls in a cluster", .timeLimit(.minutes(10)), .serialized)
struct ClusterParkingTests {
  /// A channel whose tenant is at the first node, and a guest tenant at the second.
  private struct Scene {
    let cluster: TestCluster
    let org: String
    let owner: String
    let guest: String
    var channel: String { "\(org)/team/room" }

    init(_ cluster: TestCluster) throws {
      self.cluster = cluster
      org = cluster.org(at: 0, "own")
      owner = try cluster.tenant(0, org)
      guest = try cluster.tenant(0, cluster.org(at: 1, "guest"))
    }

    func join() throws -> String {
      guard
        case .inviteCreated(_, let invite) = try cluster.bearer(
          0, owner, .createInvite(channel: channel, maxUses: 1, ttlSeconds: 60)),
        case .joinRequested(let id) = try cluster.bearer(
          1, guest, .join(channel: channel, token: invite, keyPackage: [0, 1, 0, 5], identity: "g"))
      else { throw Fault(.internal) }
      return id
    }

    /// Asks the last node, and returns once the first has parked the call. The closure waits for the answer.
    func park(_ key: String, _ action: TokenAction) throws -> () throws -> Result<TokenReply, Fault>
    {
      let before = cluster.on(0) { $0.tokenHost.parkedCount }
      let answer = Lock<Result<TokenReply, Fault>?>(nil)
      let node = cluster.living.last!
      node.tokenHost.submit(TokenRequest(.bearer(key, peer: "p"), action), from: node.loops[1]) {
        result in
        answer.withLock { $0 = result }
      }
      try awaitThat(10) { cluster.on(0) { $0.tokenHost.parkedCount } > before }
      return {
        try awaitThat(10) { answer.withLock { $0 != nil } }
        return answer.withLock { $0! }
      }
    }
  }

  @Test(
    "A forwarded call is woken by its event, a revocation at another node, a slot's move and a drain"
  )
  func parks() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let scene = try Scene(cluster)
    let waiting = TokenAction.awaitPending(channel: scene.channel, limit: 9, seconds: 30)
    _ = try cluster.bearer(
      1, scene.owner, .claimChannel(name: scene.channel, creator: "a", replace: false))
    let requests = try scene.park(scene.owner, waiting)
    let id = try scene.join()
    guard case .pendingBatch(let list, 0) = try requests().get(), list.map(\.id) == [id],
      case .claim(_, _, .taken(by: "a")) = try cluster.bearer(
        2, scene.guest, .claimChannel(name: scene.channel, creator: "g", replace: true))
    else { throw Fault(.internal) }
    let welcome = try scene.park(scene.guest, .awaitWelcome(request: id, seconds: 30))
    _ = try cluster.bearer(1, scene.owner, .putWelcomes(requests: [id], welcome: [7]))
    guard case .welcome(_, .completed, [7]) = try welcome().get(),
      case .account(_, let key?) = try cluster.bearer(1, scene.guest, .account(org: nil))
    else { throw Fault(.internal) }

    let revoked = try scene.park(scene.guest, waiting)
    _ = try cluster.admin(1, .revokeKey(id: key.id))
    #expect(throws: Fault(.keyRevoked)) { try revoked().get() }

    let drained = try scene.park(scene.owner, waiting)
    cluster.stop(2)
    guard case .pendingBatch(_, 0) = try drained().get() else { throw Fault(.internal) }

    let moved = try scene.park(scene.owner, waiting)
    let slot = TenantID(org: scene.org).slot
    cluster.on(0) { $0.tokenHost.receiveDeparted([slot]) }
    guard case .pendingBatch(_, 0) = try moved().get() else { throw Fault(.internal) }
  }

  @Test("A tenant's node that knows neither claims, waits nor batches is asked the old way")
  func older() throws {
    let cluster = try TestCluster.withTokens(
      2,
      lackedActions: { action in
        if case .putWelcomes = action { true } else { action.fallback != nil }
      })
    defer { cluster.end() }
    let scene = try Scene(cluster)
    func ask(_ action: TokenAction) throws -> TokenReply {
      try cluster.bearer(1, scene.owner, action)
    }
    guard
      case .channel(_, created: true) = try ask(
        .claimChannel(name: scene.channel, creator: "a", replace: false)),
      case .channel = try ask(.releaseChannel(name: scene.channel))
    else { throw Fault(.internal) }
    let ids = [try scene.join(), try scene.join(), try scene.join()]
    _ = try ask(.putWelcome(request: ids[1], welcome: [9]))
    guard
      case .pending(let list) = try ask(
        .awaitPending(channel: scene.channel, limit: 9, seconds: 30)),
      case .welcome(_, .pending, _) = try cluster.bearer(
        1, scene.guest, .awaitWelcome(request: ids[0], seconds: 30)),
      case .welcomesStored(let stored) = try ask(
        .putWelcomes(requests: ["jr_none"] + ids, welcome: [7]))
    else { throw Fault(.internal) }
    #expect(list.count == 1 && stored == [ids[0], ids[2]])
  }
}
