import Digest
import NodeCore
import Token

/// A key's binding as the hashes of SLIM's name components, which are all that a SLIM name is sure to carry.
struct SlimBinding {
  /// The leading components that each pattern fixes; nil: every name.
  private let patterns: (publish: [[UInt64]], read: [[UInt64]])?
  /// The last components of the agent's own name: the service, or all three when the agent is named `org/namespace/service`.
  private let agent: [UInt64]

  init(_ binding: KeyBinding) {
    func hashes(_ pattern: ChannelPattern) -> [UInt64]? {
      pattern.peer == nil ? pattern.components.map { componentHash($0) } : nil
    }
    patterns =
      binding.coversAllChannels
      ? nil : (binding.publish.compactMap(hashes), binding.read.compactMap(hashes))
    let parts = ChannelName(binding.agent).map { [$0.org, $0.namespace, $0.service] }
    agent = (parts ?? [binding.agent]).map { componentHash($0) }
  }

  func allows(_ right: KeyBinding.Right, _ name: SlimName) -> Bool {
    guard let patterns else { return true }
    let list = right == .read ? patterns.read : patterns.publish
    return list.contains { [name.c0, name.c1, name.c2].starts(with: $0) }
  }

  /// A publish also has to come from the agent's own name.
  func allowsPublish(_ header: SlimHeader) -> Bool {
    guard let source = header.source, let destination = header.destination else { return false }
    return [source.c0, source.c1, source.c2].suffix(agent.count).elementsEqual(agent)
      && allows(.publish, destination)
  }
}
