internal import AgentBase
internal import Base

/// The nodes that an agent's cluster has listed last, stored for a start at which no named address answers.
///
/// The row has only hosts and ports. TLS, the CAs and the name in the certificate come from a named address, as for any listed
/// node. Without TLS nothing is stored, because a former node's address may have a new owner.
struct RememberedNodes {
  /// The first line has the named URLs, and each further one has a node's token API.
  private static let row: String = "/nodes"

  let store: (any HostStore)?

  /// Returns nothing if other URLs have led to the stored nodes, as these may belong to another cluster.
  func places(beside named: [ServicePlace]) -> [ServicePlace] {
    guard let model = named.first(where: { $0.isSecure }),
      let text = try? store?.text(in: Self.row)
    else { return [] }
    let lines: [String] = text.split(whereSeparator: { $0 == "\n" }).map { String($0) }
    guard lines.first == Self.heading(named) else { return [] }
    return lines.dropFirst().compactMap { model.sibling(plaintext: nil, tls: $0) }
      .filter { place in !named.contains { $0.address == place.address } }
  }

  /// A list of one node is ignored, as it is when the agent chooses its node.
  func remember(_ list: RelayList, from named: [ServicePlace]) throws(AgentError) {
    guard list.relays.count > 1, let model = named.first(where: { $0.isSecure }) else { return }
    let listed: [String] = list.acrossRegions.compactMap {
      model.sibling(plaintext: nil, tls: $0.httpTls)?.authority
    }
    // In this order, a node's outage changes no row.
    let lines: [String] = [Self.heading(named)] + listed.prefix(AccessLimits.listedRelays).sorted()
    try store?.set(Self.row, to: lines.joined(separator: "\n"))
  }

  private static func heading(_ named: [ServicePlace]) -> String {
    named.map { $0.url }.joined(separator: ",")
  }
}
