import Accounts
import NodeCore
import SkillSearch
import Token

extension Viewer {
  /// `agent` counts only if the key is bound to none.
  init(_ holder: KeyHolder?, naming agent: String?) throws(Fault) {
    self = .anyone
    if let holder { self = try Viewer(holder.principal, holder.scopes, holder.binding) }
    party = holder?.standing.party
    skills = holder?.standing.skills?.patterns.compactMap { try? NamePattern($0) }
    // The key of a credential for a pattern may act under each name that matches.
    let proved: NamePattern? = try? NamePattern(party?.name ?? "")
    if self.agent == nil, let agent, proved?.matches(agent) == true { party?.name = agent }
    self.agent = self.agent ?? proved?.name ?? agent
  }

  /// The holder of a key or token. Throws `forbidden` if it can call no skill from this cluster.
  init(_ principal: Principal, _ scopes: Scopes, _ binding: KeyBinding?) throws(Fault) {
    if principal.isOfPeer {
      throw Fault(.forbidden, "an agent of another cluster searches its own cluster's catalogue")
    }
    guard scopes.contains(.channels) else {
      throw Fault(.forbidden, "the token lacks the scope `channels`")
    }
    self.init(tenant: principal.org, agent: binding?.agent, reach: binding.flatMap(Reach.init))
  }
}

extension Viewer.Reach {
  /// To call a skill is to publish to `QueueName.asChannel`. nil: the key has no patterns.
  fileprivate init?(_ binding: KeyBinding) {
    if binding.coversAllChannels { return nil }
    self.init()
    for pattern in binding.publish {
      let parts = pattern.components
      guard parts.count == 1 || parts[1] == "skills" else { continue }
      if parts.count < 3 {
        tenants.insert(pattern.peer.map { "\(parts[0])@\($0)" } ?? parts[0])
      } else if SkillName("\(parts[0])/\(parts[2])") != nil {
        names.insert("\(parts[0])/\(parts[2])")
      }
    }
  }
}
