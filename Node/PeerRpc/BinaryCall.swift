package import ClusterMessages

/// A call between nodes whose messages are not protobuf. Released nodes speak these; a new call belongs in `cluster.proto`.
package struct BinaryCall: Sendable {
  let name: String

  /// Every node to every node: a `MemberPacket`; the answer is a `ClusterPacketResponse`.
  package static let packet = BinaryCall("Packet")
  /// A slot's source to its target, and back: a `SlotMoveCall`.
  package static let slotMove = BinaryCall("SlotMove")
  /// The metadata's host to an owner: the bytes that a move of these slots would copy.
  package static let weigh = BinaryCall("Weigh")
  /// Any node to a tenant's owner: a `TokenForward`.
  package static let token = BinaryCall("Token")
  /// A channel's owner to the tenant's: `UsageReport`s.
  package static let usage = BinaryCall("Usage")
  /// A restored node to every node: an `RevokedQuestion`.
  package static let ended = BinaryCall("Ended")
  /// `ReadBook` and `TellBook` for version 0.1.0.
  package static let readRevocations = BinaryCall("Notices")
  package static let pushRevocations = BinaryCall("Told")
  /// Any node to the metadata's host: fetches the signing keys, and replaces them.
  package static let keys = BinaryCall("Keys")
  package static let rotateKey = BinaryCall("RotateKey")
  /// Every node to every node: the list of admin tokens.
  package static let adminTokens = BinaryCall("AdminTokens")
  /// Every node to every node: registrations of agents, the public ones and the tenants'.
  package static let gossip = BinaryCall("Gossip")
  package static let tenantGossip = BinaryCall("TenantGossip")

  init(_ name: String) { self.name = name }

  /// The method for a caller that encodes its messages itself.
  package init<Request, Response>(_ method: ClusterService.Method<Request, Response>) {
    name = method.name
  }
}
