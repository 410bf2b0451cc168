import ControlPlane
import DataPlane
import Digest
import NodeCore
import Token
import TrustMessages

/// Publishes the bans that this node's accounts call for, and tells operators how far revocations have spread. On loop 0.
final class BanKeeper {
  /// The pause between two comparisons of all accounts with the board. A command's own account is compared at once.
  private static let period: Interval = .seconds(3)

  private unowned let tokenHost: TokenHost
  /// The time of the next comparison, monotonic.
  private var due: Instant = .zero

  init(_ tokenHost: TokenHost) { self.tokenHost = tokenHost }

  /// A cluster's node that is opened without its cluster has no eraser, and only a part of the accounts.
  private var isDetached: Bool { tokenHost.eraser == nil }

  /// Once a second.
  func tick() {
    let now: Instant = tokenHost.loop.now.monotonic
    guard now >= due, tokenHost.node.rights.snapshot.isCurrent else { return }
    due = now + Self.period
    let entries: [RightsEntry] = changes(of: nil)
    if !entries.isEmpty { tokenHost.rights.publish(entries) }
  }

  /// Wraps the reply to a request about bans. A right that is given back works everywhere when the reply comes.
  func following(_ action: TokenAction, _ reply: @escaping TokenHost.Reply) -> TokenHost.Reply {
    if case .trust(.awaitSpread(let account)) = action {
      return { [self] in $0.fault == nil ? awaitSpread(of: account.name, reply) : reply($0) }
    }
    guard let account = action.bannedAccount else { return reply }
    return { [self] result in
      // A change without a quorum is in effect too.
      guard result.fault == nil || result.fault?.code == .unavailable else { return reply(result) }
      let entries: [RightsEntry] = changes(of: account)
      if entries.isEmpty { return reply(result) }
      if entries.contains(where: { tokenHost.rights.board[$0.key]?.ban != nil }) {
        return tokenHost.rights.publish(entries) { _ in reply(result) }
      }
      tokenHost.rights.publish(entries)
      reply(result)
    }
  }

  /// Replies once every node has this node's revocation log and the account's bans, or has failed to confirm them.
  private func awaitSpread(of name: String, _ reply: @escaping TokenHost.Reply) {
    let finish: ([String]) -> Void = { nodes in
      reply(.success(.trust(.spread(TrustSpread(unconfirmed: Set(nodes).sorted())))))
    }
    guard let cluster = tokenHost.cluster else {
      return finish(isDetached ? ["all other nodes"] : [])
    }
    let last: UInt64 = cluster.revocations.board.own.last
    cluster.revocations.whenAcknowledged { [self] in
      let behind: [String] = cluster.witnesses.filter {
        !cluster.revocations.hasRead($0, upTo: last)
      }
      .map(cluster.rights.label)
      let bans: [RightsEntry] = tokenHost.rights.board.bansInForce(of: TenantID(org: name))
      if bans.isEmpty { return finish(behind) }
      tokenHost.rights.publish(bans) { finish(behind + $0) }
    }
  }

  private func changes(of account: TenantID?) -> [RightsEntry] {
    guard !isDetached, !tokenHost.plane.isSealed else { return [] }
    return tokenHost.accounts.banChanges(
      on: tokenHost.rights.board, only: account,
      isServed: { tokenHost.cluster?.serves($0) ?? true }, at: tokenHost.loop.now)
  }
}
