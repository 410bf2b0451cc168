import ClusterMessages
import ControlPlane
import NodeCore
import PeerRpc
import Token

// A node that cannot enforce the rules of a credential refuses it. So that a credential works at every node, none is issued
// before the cluster version says that every node enforces them. On loop 0.
extension ClusterTokens {
  enum Feature: String, CaseIterable {
    case boundKeys = "bound keys"
    case exchangedTokens = "tokens for issuers and guests"

    init?(requiredBy action: TokenAction) {
      switch action {
      case .createBoundKey: self = .boundKeys
      case .trust(let request) where request.requiresAllNodes: self = .exchangedTokens
      default: return nil
      }
    }

    /// Succeeds at a node that has the feature. Version 0.2.0 asks every node.
    var method: ClusterService.Method<ClusterEmpty, ClusterEmpty> {
      self == .boundKeys ? ClusterService.boundKeys : ClusterService.exchangedTokens
    }
  }

  /// Checks the cluster version; `done` gets nil when every node has the feature. Only a known caller learns a node's name.
  func require(
    _ feature: Feature, for request: TokenRequest, _ wait: TokenWait,
    _ done: @escaping (Fault?) -> Void
  ) {
    guard let name = host.node(olderThan: .restrictedTokens) else { return done(nil) }
    let rule = "\(feature.rawValue) are issued once every node enforces them"
    let refusal = Fault(.unimplemented, "\(rule): node \(name) runs an older version")
    guard let home = request.home else { return done(refusal) }
    prove(request, home, wait) { done($0.fault ?? refusal) }
  }
}
