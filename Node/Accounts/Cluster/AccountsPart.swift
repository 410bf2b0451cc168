import ControlPlane
import DataPlane
import NodeCore

/// A part of `ClusterTokens`. Each part owns its state, which belongs to loop 0.
package class AccountsPart: @unchecked Sendable {
  unowned let tokens: ClusterTokens
  init(_ tokens: ClusterTokens) { self.tokens = tokens }

  final var tokenHost: TokenHost { tokens.tokenHost }
  final var node: NodeContext { tokens.node }
  final var plane: DataPlaneHost { tokens.plane }
  final var host: ClusterHost { tokens.host }
  final var loop: EventLoop { tokens.loop }
  final var map: RingMap { tokens.map }
  final var others: [NodeID] { tokens.others }
}
