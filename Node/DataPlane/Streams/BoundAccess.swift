import Engine
import Grpc
import NodeCore
package import Token

/// The rights of one stream whose key is bound to an agent. They are checked at the node that the stream came to, before
/// anything goes to a channel's owner, which knows only the tenant.
package final class BoundAccess {
  let binding: KeyBinding
  let slim: SlimBinding
  /// Channels of other tenants whose grants admit the agent. `GuestWatch` ends the stream when one no longer does.
  var admitted: Set<ChannelID> = []
  /// The channel of the held message, when its grant was just found not to admit the agent. Holds for that message only.
  fileprivate var refused: ChannelID?

  package init(_ binding: KeyBinding) {
    self.binding = binding
    slim = SlimBinding(binding)
  }

  /// Returns nil if the binding covers the channel.
  func refusal(_ right: KeyBinding.Right, _ channel: ChannelRef, for principal: Principal) -> Fault?
  {
    if principal.isOfPeer, channel.family != .skytale || channel.org == principal.org {
      return Fault(
        .forbidden, "an agent of another cluster uses only channels that it was let into")
    }
    let isAllowed: Bool =
      channel.family == .skytale
      ? binding.allows(right, channel.name)
      : SlimChannel.parse(channel.name).map { slim.allows(right, $0.name) } ?? false
    return isAllowed ? nil : binding.refusal(right, channel.name)
  }

  /// The right that a publish requires. A member that only reads still has to update its own keys.
  static func right(toPublish payload: UnsafeRawBufferPointer) -> KeyBinding.Right {
    guard let header = unsafe MLSHeader.read(payload) else { return .publish }
    // A commit of epoch 0 would begin a new group.
    return header.isKeyUpdate && header.epoch > 0 ? .any : .publish
  }
}

extension Session {
  /// Checks a message against the policy of the channel's tenant, and against the binding of the stream's key if it has one.
  /// - Returns: false: the message is held until the channel's tenant has said whether its grant is for this agent.
  final func authorize(
    _ right: KeyBinding.Right, _ channel: ChannelRef, for message: UnsafeRawBufferPointer
  ) throws(Fault) -> Bool {
    if let fault = bound?.refusal(right, channel, for: principal) { throw noted(fault) }
    if standing != nil, channel.tenant != principal.tenant {
      do { try hosts.admit(party, to: channel.org, by: shard.node.rights) } catch {
        throw noted(error)
      }
    }
    guard let bound, channel.family == .skytale else { return true }
    if channel.org == principal.org || bound.admitted.contains(channel.id) { return true }
    if bound.refused.take() == channel.id {
      throw noted(
        Fault(.forbidden, "\(channel.name) is not granted to agent \(bound.binding.agent)"))
    }
    held = unsafe Bytes(message)
    pause(by: Session.grantPause)
    shard.guests.ask(for: self, channel.name, channel.id) { [self] isAdmitted in
      if !isAdmitted { bound.refused = channel.id }
      resume(by: Session.grantPause)
    }
    return false
  }

  private func noted(_ fault: Fault) -> Fault {
    shard.counts.withoutRight &+= 1
    shard.node.refusals.note(
      "name", from: call.peer.text, org: principal.org, "\(fault)", at: shard.loop.now.monotonic)
    return fault
  }
}
