import Base
import Digest
import TestKit
import Testing

@testable import Token

@Suite("What ended since a backup", .timeLimit(.minutes(10))) struct EndingTests {
  private let name = "acme/team/general"

  @Test("Keys, tenants and grants that ended since end again, once; nothing else changes")
  func endings() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    for org in ["bob", "carol", "dave", "erin"] { _ = try bench.tenant(org) }
    for org in ["bob", "carol"] { _ = try bench.admin(.grant(channel: name, org: org)) }
    guard
      case .keyCreated(let stolen, _) = try bench.ask(
        acme, .createKey(org: nil, label: "x", scopes: [], ttlSeconds: nil))
    else { throw TokenBench.Unexpected() }
    var backup = bench
    bench.live(seconds: 5)
    _ = try bench.ask(acme, .revokeKey(id: stolen.id))
    _ = try bench.admin(.suspendTenant(org: "carol"))
    _ = try bench.admin(.deleteTenant(org: "dave"))
    _ = try bench.admin(.deleteTenant(org: "erin"))
    _ = try bench.admin(.createTenant(org: "erin", withKey: true))
    _ = try bench.admin(.revokeGrant(channel: name, org: "bob"))
    let channel = ChannelID(family: .skytale, name: name)
    var lines = bench.engine.revocationEntries(wall: bench.now.wall).map {
      RevocationLine($0, stands: true)
    }
    lines.append(
      RevocationLine(.granted(channel, TenantID(org: "bob"), org: "bob"), stands: false))

    let actions = backup.engine.endings(lines, wall: backup.now.wall)
    #expect(actions.count == 5)
    for action in actions { _ = try backup.admin(action) }
    #expect(backup.engine.endings(lines, wall: backup.now.wall).isEmpty)
    guard case .tenants(let tenants, _) = try backup.admin(.listTenants(after: "", limit: 9)),
      case .grants(let grants) = try backup.admin(.listGrants(channel: name)),
      case .account(let view, _) = try backup.ask(acme, .account(org: nil))
    else { throw TokenBench.Unexpected() }
    #expect(tenants.map(\.state) == [.active, .active, .suspended, .deleted, .deleted])
    #expect(grants.map(\.org) == ["carol"])
    #expect(view.keys == 1)
    // The backup of a tenant that was made again after these lines.
    var newer = bench
    _ = try newer.admin(.resumeTenant(org: "carol"))
    #expect(newer.engine.endings(lines, wall: newer.now.wall).count == 1)
  }
}
