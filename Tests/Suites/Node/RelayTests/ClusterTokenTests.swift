import Base
import BaseCrypto
import ChannelMessages
import Codec
import Digest
import FoundationEssentials
import Grpc
import Loop
import Ownership
import Replication
import Report
import Ring
import Settings
import Store
import TestKit
import Testing
import Token

@testable import Accounts
@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import PeerRpc
@testable import Relay
@testable import ReplicationHost

@Suite("Tokens in a cluster", .timeLimit(.minutes(10)), .serialized)
struct ClusterTokenTests {
  @Test(
    "A node that is cut off blames a token for an unknown signing key only if it can serve alone",
    arguments: [(3, GrpcStatus.unavailable), (2, .unauthenticated)])
  func unknownKeyWhileCutOff(count: Int, expected: GrpcStatus) throws {
    let cluster = try TestCluster.withTokens(count)
    defer { cluster.end() }
    let node = cluster.nodes[0].context
    let token = try cluster.jwt(0, cluster.tenant(0, cluster.org(at: 0, "acme")))
    let claims = try JWT.verify(token, keys: node.signing.value.set, wall: node.startedWall)
    let later = JWT.sign(claims, with: SigningKeys(current: .make(now: .zero)).set)
    func refusal() throws -> GrpcStatus? {
      let client = try cluster.nodes[0].agent(metadata: [("authorization", "Bearer \(later)")])
      defer { client.close() }
      return cluster.end(of: client.bidi(ChannelService.publish.path))
    }
    try cluster.until("the node hears its peers, and waits for a quorum if it has one") {
      node.hearsQuorum.value && (count == 2 || node.awaitedQuorum != nil)
    }
    #expect(try refusal() == .unauthenticated)
    for place in 1..<count { cluster.stop(place) }
    try cluster.until("the node hears nobody") { !node.hearsQuorum.value }
    #expect(try refusal() == expected)
  }

  @Test("Whichever nodes are asked: an account, its key, a JWT, a stream; lists hold all tenants")
  func anywhere() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    var orgs: [String] = []
    for place in 0..<3 {
      let org = cluster.org(at: place, "acme")
      orgs.append(org)
      let b = (place + 1) % 3
      let c = (place + 2) % 3
      // Made where it is, one further, two further.
      let first = try cluster.tenant(place == 1 ? b : place, org)
      guard
        case .keyCreated(_, let key) = try cluster.bearer(
          b, first, .createKey(org: nil, label: "second", scopes: [], ttlSeconds: nil))
      else { throw Fault(.internal) }
      let token = try cluster.jwt(c, key)
      for other in 0..<3 {
        guard
          case .principal(let principal, _) = try cluster.bearer(other, token, .authenticate)
        else { throw Fault(.internal) }
        #expect(principal.org == org)
        let (client, stream) = try cluster.stream(other, token, "\(org)/team/general")
        stream.halfClose()
        #expect(try stream.next(timeout: .seconds(10)) == nil)
        client.close()
      }
      #expect(cluster.fault(c, key, .account(org: nil)) == nil)
      #expect(cluster.fault(c, key, .suspendTenant(org: org)) == .forbidden)
      #expect(cluster.fault(b, key.dropLast(3) + "aaa", .account(org: nil)) == .unauthorized)
      #expect(cluster.fault(b, "nonsense", .account(org: nil)) == .unauthorized)
    }
    for place in 0..<3 {
      var seen: [String] = []
      var after = ""
      repeat {
        guard
          case .tenants(let list, let next) = try cluster.admin(
            place, .listTenants(after: after, limit: 2))
        else { throw Fault(.internal) }
        seen += list.map(\.org)
        after = next
      } while !after.isEmpty
      #expect(seen == orgs.sorted())
    }
    // Usage on other nodes is counted at the tenant's.
    for org in orgs {
      try awaitThat(10) {
        guard case .account(let view, _) = try cluster.admin(0, .account(org: org)) else {
          return false
        }
        #expect(view.today.messages <= 3)
        return view.today.messages == 3 && view.today.bytes >= 9
      }
    }
  }

  @Test(
    "A tenant's owner whose map is older is asked again, but not without end", arguments: [3, 100])
  func ownerWithOlderMap(refusalCount: Int) throws {
    let refusals = Guarded(0)
    var seams = NodeSeams()
    seams.tap = { method, handler in
      if method != "Token" { return handler }
      return { from, bytes, reply in
        guard refusals.value > 0 else { return handler(from, bytes, reply) }
        refusals.change { $0 -= 1 }
        reply(.success(TokenAnswer.notOwner(revision: 0).encoded))
      }
    }
    let cluster = try TestCluster(2, seams: seams)
    defer { cluster.end() }
    try cluster.agreeOnKeys()
    let key = try cluster.tenant(1, cluster.org(at: 1, "acme"))
    refusals.value = refusalCount
    #expect(cluster.fault(0, key, .account(org: nil)) == (refusalCount == 3 ? nil : .unavailable))
  }

  @Test(
    "The end of a channel withdraws a grant that only a silent node's log has",
    arguments: [false, true])
  func unloggedWithdrawal(isRegistered: Bool) throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let org = cluster.org(at: 1, "acme")
    let key = try cluster.tenant(1, org)
    let name = "\(org)/team/general"
    let grant = RevocationEntry.granted(
      ChannelID(family: .skytale, name: name), TenantID(org: "guest"), org: "guest")
    func stands(at place: Int) -> Bool {
      cluster.on(place) { $0.revocations.board.stands(grant.subject) }
    }
    cluster.on(0) { $0.revocations.append(grant) }
    try cluster.until("the grant is read") { stands(at: 1) && stands(at: 2) }
    let silent = cluster.nodes[0].cluster!.own
    cluster.stop(0)
    for place in [1, 2] { cluster.on(place) { $0.revocations.dropEntries(ofSilent: silent) } }
    if isRegistered { _ = try cluster.bearer(1, key, .registerChannel(name: name)) }
    #expect(stands(at: 2))

    #expect(cluster.fault(1, key, .endChannel(name: name)) == (isRegistered ? nil : .notFound))
    #expect(!stands(at: 1) && !stands(at: 2))
  }

  @Test("A withdrawn grant ends although its slot's former owner has fallen silent with it")
  func silentFormerOwner() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let channel = ChannelID(family: .skytale, name: "acme/team/general")
    let grant = RevocationEntry.granted(channel, TenantID(org: "guest"), org: "guest")
    func stands(at place: Int) -> Bool {
      cluster.on(place) { $0.revocations.board.stands(grant.subject) }
    }
    cluster.on(0) { $0.revocations.append(grant) }
    try cluster.until("the grant is read") { stands(at: 1) && stands(at: 2) }
    cluster.stop(0)
    cluster.on(1) {
      $0.revocations.append(grant)
      $0.revocations.append(.granted(channel, TenantID(org: "guest"), org: ""), stands: false)
    }
    try cluster.until("the grant has ended") { !stands(at: 1) && !stands(at: 2) }
  }

  @Test("Invites and joins of tenants on different nodes; a grant that is taken back ends streams")
  func joins() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let owner = cluster.org(at: 0, "own")
    let joiner = cluster.org(at: 1, "join")
    let ownerKey = try cluster.tenant(2, owner)
    let joinerKey = try cluster.tenant(2, joiner)
    let channel = "\(owner)/team/general"
    guard
      case .inviteCreated(_, let invite) = try cluster.bearer(
        1, ownerKey, .createInvite(channel: channel, maxUses: 1, ttlSeconds: 60)),
      case .joinRequested(let id) = try cluster.bearer(
        2, joinerKey,
        .join(channel: channel, token: invite, keyPackage: [0, 1, 0, 5, 9], identity: "bob"))
    else { throw Fault(.internal) }
    let join = TokenAction.join(
      channel: channel, token: invite, keyPackage: [0, 1, 0, 5, 9], identity: "bob")
    #expect(cluster.fault(1, joinerKey, join) == .notFound, "used up")
    guard case .pending(let list) = try cluster.bearer(2, ownerKey, .pending(channel: channel))
    else { throw Fault(.internal) }
    #expect(list.map(\.id) == [id] && list.first?.identity == "bob")
    guard
      case .welcome(_, .pending, []) = try cluster.bearer(0, joinerKey, .getWelcome(request: id))
    else { throw Fault(.internal) }
    _ = try cluster.bearer(1, ownerKey, .putWelcome(request: id, welcome: [7, 7]))
    guard
      case .welcome(_, .completed, let welcome) = try cluster.bearer(
        2, joinerKey, .getWelcome(request: id))
    else { throw Fault(.internal) }
    #expect(welcome == [7, 7])
    for place in 0..<3 {
      guard
        case .channels(let list, _) = try cluster.bearer(
          place, joinerKey, .listChannels(prefix: "", after: "", limit: 10))
      else { throw Fault(.internal) }
      #expect(list.map(\.name) == [channel])
    }
    // The reply came when all nodes knew of the grant: its streams may be anywhere at once.
    let streams = try (0..<3).map {
      try cluster.stream($0, try cluster.jwt($0, joinerKey), channel)
    }
    let readers = try (0..<3).map {
      try cluster.reader($0, try cluster.jwt($0, joinerKey), channel)
    }
    _ = try cluster.bearer(2, ownerKey, .revokeGrant(channel: channel, org: joiner))
    for (place, stream) in streams.enumerated() {
      // A stream may carry several channels: its messages for this one are refused.
      var request = PublishRequest()
      request.channel = channel
      request.payload = [4]
      stream.1.send(request)
      let answer = try stream.1.next(PublishResponse.self, timeout: .seconds(5))
      #expect(answer?.refusal?.code == "forbidden", "at node \(place)")
    }
    for reader in readers { #expect(cluster.end(of: reader.1) == .permissionDenied) }
    #expect(cluster.fault(2, joinerKey, .getChannel(name: channel)) == .forbidden)
  }

  @Test("After a failover keys are good, lists are whole, and a grant can be taken back")
  func failedOver() throws {
    let cluster = try TestCluster.withTokens(failoverAfter: "3s")
    defer { cluster.end() }
    let owner = cluster.org(at: 2, "own")
    let guest = cluster.org(at: 1, "guest")
    let ownerKey = try cluster.tenant(0, owner)
    let guestKey = try cluster.tenant(0, guest)
    let channel = try cluster.channel(at: 2, of: owner)
    _ = try cluster.admin(0, .grant(channel: channel, org: guest))
    let jwt = try cluster.jwt(0, guestKey)
    _ = try cluster.stream(0, jwt, channel)
    let readers = try (0..<2).map { try cluster.reader($0, jwt, channel) }
    let host = cluster.nodes[0].cluster!
    try awaitThat {
      host.loop.call {
        host.slotHost.follower.read(\.replicas).values.allSatisfy { $0.isMarked(in: $0.epoch) }
          && host.slotHost.follower.read(\.replicas).count > 2_700
      } == true
    }
    cluster.stop(2)
    try awaitThat { cluster.fault(1, ownerKey, .issueToken(ttlSeconds: nil, scope: nil)) == nil }
    guard case .tenants(let list, _) = try cluster.admin(0, .listTenants(after: "", limit: 10))
    else { throw Fault(.internal) }
    #expect(Set(list.map(\.org)) == [owner, guest])
    _ = try cluster.stream(1, jwt, channel)
    for reader in readers {
      #expect(try reader.1.next(ReadResponse.self, timeout: .seconds(20))?.sequence == 2)
    }
    _ = try cluster.bearer(0, ownerKey, .revokeGrant(channel: channel, org: guest))
    for reader in readers { #expect(cluster.end(of: reader.1) == .permissionDenied) }
  }

  @Test("Key packages are taken at any node, each of them once, also by another tenant's agent")
  func keyPackages() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let org = cluster.org(at: 2, "agents")
    let guest = cluster.org(at: 1, "guest")
    let key = try cluster.tenant(0, org)
    let other = try cluster.tenant(0, guest)
    let now = UInt64(Timestamp.now().nanoseconds / 1_000_000_000)
    let packages = (1...7).map {
      KeyPackageSample("scout", $0, lifetime: (now - 9, now + 86_400)).bytes
    }
    _ = try cluster.bearer(0, key, .registerAgent(did: "scout", AgentChange(isPublic: true)))
    let adding = TokenAction.addKeyPackages(
      did: "scout", Array(packages[1...]), lastResort: packages[0])
    guard case .keyPackagesAdded(7, _, _) = try cluster.bearer(1, key, adding) else {
      throw Fault(.internal)
    }
    var got: [[UInt8]] = []
    for number in 0..<9 {
      let isGuest = number % 2 == 1
      let reply = try cluster.bearer(
        number % 3, isGuest ? other : key,
        .takeKeyPackage(org: isGuest ? org : nil, did: "scout"))
      guard case .keyPackage(let view) = reply else { throw Fault(.internal) }
      #expect((view.stock == nil) == isGuest && view.isLastResort == (number >= 6))
      got.append(view.message)
    }
    #expect(Set(got[..<6]) == Set(packages[1...]) && got[6...].allSatisfy { $0 == packages[0] })
    #expect(cluster.fault(1, other, .takeKeyPackage(org: nil, did: "scout")) == .notFound)
  }

  @Test(
    "A key revoked on one node, a tenant suspended on another: their streams end everywhere",
    arguments: [[], ["ReadBook", "TellBook"]])
  func revoked(lackedMethods: [String]) throws {
    let cluster = try TestCluster.withTokens(lackedMethods: lackedMethods)
    defer { cluster.end() }
    for place in 0..<3 {
      let org = cluster.org(at: place, "rev")
      let key = try cluster.tenant(0, org)
      guard
        case .keyCreated(let view, let second) = try cluster.bearer(
          1, key, .createKey(org: nil, label: "", scopes: [], ttlSeconds: nil))
      else { throw Fault(.internal) }
      let doomed = try cluster.jwt(2, second)
      let left = try cluster.jwt(2, key)
      let channel = "\(org)/team/general"
      let streams = try (0..<3).map { try cluster.stream($0, doomed, channel) }
      let others = try (0..<3).map { try cluster.stream($0, left, channel) }
      _ = try cluster.bearer((place + 1) % 3, key, .revokeKey(id: view.id))
      for stream in streams { #expect(cluster.end(of: stream.1) == .unauthenticated) }
      for other in 0..<3 {
        #expect(cluster.fault(other, doomed, .authenticate) == .keyRevoked)
        let error = #expect(throws: GrpcError.self) {
          _ = try cluster.stream(other, doomed, channel)
        }
        #expect(error?.status == .unauthenticated)
      }
      _ = try cluster.admin((place + 2) % 3, .suspendTenant(org: org))
      for stream in others { #expect(cluster.end(of: stream.1) == .permissionDenied) }
      _ = try cluster.admin(place, .resumeTenant(org: org))
      for other in 0..<3 { _ = try cluster.stream(other, left, channel) }
    }
  }

  @Test("Accounts that move: nothing seems taken back on the way; what comes nowhere ends")
  func moving() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let owner = cluster.org(at: 0, "own")
    let guest = cluster.org(at: 1, "guest")
    let ownerKey = try cluster.tenant(0, owner)
    let guestKey = try cluster.tenant(0, guest)
    let channel = try cluster.channel(at: 2, of: owner)
    // Whoever is asked: the owner's node, the guest's, or neither.
    for place in 0..<3 { _ = try cluster.admin(place, .grant(channel: channel, org: guest)) }
    guard
      case .failure(let nobody) = cluster.ask(
        1, .admin(actor: "a"), .grant(channel: channel, org: "nobody"))
    else { throw Fault(.internal) }
    #expect(nobody.code == .notFound)
    _ = try cluster.stream(0, try cluster.jwt(0, ownerKey), channel)
    let readers = try (0..<3).map { try cluster.reader($0, try cluster.jwt($0, guestKey), channel) }
    let tenant = TenantID(org: owner)
    let id = ChannelID(family: .skytale, name: channel)
    let grant = RevocationEntry.Subject.grant(id, TenantID(org: guest))
    let row = GrantRow.key(channel: id, tenant: TenantID(org: guest))

    func depart(_ place: Int) -> [Row] {
      cluster.on(place) { tokens in
        var rows: [Row] = []
        for range in TokenRows.ranges(tenant.slot) {
          try? unsafe tokens.node.store.scan(.tokens, from: range.from, to: range.to) {
            rows.append(unsafe Row(key: [UInt8]($0), value: [UInt8]($1)))
            return true
          }
        }
        tokens.tokenHost.receiveDeparted([tenant.slot])
        return rows
      }
    }

    let rows = depart(0)
    #expect(!rows.isEmpty)
    cluster.on(1) { $0.tokenHost.receiveArrived(tenant.slot, rows, after: nil) }
    #expect(cluster.on(1) { $0.tokenHost.knows(tenant) && $0.revocations.board.own.stands(grant) })
    #expect(cluster.on(0) { !$0.tokenHost.knows(tenant) && $0.revocations.board.own.stands(grant) })
    try awaitThat(10) { cluster.on(0) { !$0.revocations.board.own.stands(grant) } }
    // Notices travel in the order of the calls that follow them.
    for place in 0..<3 { _ = try cluster.bearer(place, guestKey, .account(org: nil)) }
    for (place, reader) in readers.enumerated() {
      #expect(cluster.on(place) { $0.revocations.board.stands(grant) })
      #expect(try cluster.nodes[place].store.get(.state, key: row) != nil, "at node \(place)")
      let error = #expect(throws: GrpcError.self) { try reader.1.next(timeout: .milliseconds(100)) }
      #expect(error?.status == .deadlineExceeded)
    }

    // The way back is lost.
    cluster.on(1) { $0.tokenHost.receiveDeparted([tenant.slot]) }
    for reader in readers { #expect(cluster.end(of: reader.1) == .permissionDenied) }
    for place in 0..<3 {
      try awaitThat(5) { try cluster.nodes[place].store.get(.state, key: row) == nil }
    }
  }

  @Test("Without its node a tenant's calls are 503 with a clear text; the others' go on")
  func down() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let away = cluster.org(at: 2, "down")
    let here = cluster.org(at: 1, "here")
    let awayKey = try cluster.tenant(0, away)
    let hereKey = try cluster.tenant(0, here)
    let token = try cluster.jwt(0, awayKey)
    let channel = try cluster.channel(at: 0, of: here)
    cluster.stop(2)
    guard
      case .failure(let fault) = cluster.ask(
        0, .bearer(awayKey, peer: "p"), .issueToken(ttlSeconds: nil, scope: nil))
    else { throw Fault(.internal) }
    #expect(fault.code == .unavailable && fault.code.http == 503)
    #expect(fault.detail == "node n3, which has this tenant, does not answer")
    _ = try cluster.stream(1, try cluster.jwt(0, hereKey), channel)
    #expect(cluster.fault(0, hereKey, .listChannels(prefix: "", after: "", limit: 9)) == nil)
    guard
      case .failure(let list) = cluster.ask(
        0, .admin(actor: "a"), .listTenants(after: "", limit: 9))
    else { throw Fault(.internal) }
    #expect(list.code == .unavailable)
    // A key that lived a moment ago still opens streams.
    let client = try cluster.nodes[0].agent(metadata: [("authorization", "Bearer \(token)")])
    let stream = client.bidi(ChannelService.publish.path)
    #expect(throws: GrpcError.self) { try stream.next(timeout: .seconds(4)) }
    stream.halfClose()
    #expect(try stream.next(timeout: .seconds(5)) == nil)
    try cluster.start(again: 2)
    try awaitThat { cluster.fault(0, awayKey, .account(org: nil)) == nil }
  }

  @Test("Signing keys change under load, and no token is refused by any node")
  func rotation() throws {
    let cluster = try TestCluster.withTokens()
    defer { cluster.end() }
    let key = try cluster.tenant(0, cluster.org(at: 1, "rot"))
    let before = cluster.nodes[0].context.signing.value.current.kid
    let done = Lock<Result<String, Fault>?>(nil)
    cluster.nodes[2].tokenHost.rotateSigningKey { result in done.withLock { $0 = result } }
    var tokens: [String] = []
    let end = Timestamp.now() + .seconds(20)
    while Timestamp.now() < end {
      let token = try cluster.jwt(tokens.count % 3, key)
      tokens.append(token)
      for place in 0..<3 { #expect(cluster.fault(place, token, .authenticate) == nil) }
      if done.withLock({ $0 != nil }), tokens.count > 30 { break }
    }
    let kid = try #require(done.withLock { $0 }).get()
    #expect(kid != before)
    try cluster.agreeOnKeys()
    for node in cluster.living {
      #expect(
        node.context.signing.value.current.kid == kid
          && node.context.signing.value.previous?.kid == before)
    }
    for place in 0..<3 { #expect(cluster.fault(place, tokens[0], .authenticate) == nil) }
  }
}
