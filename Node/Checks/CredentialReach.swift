public import AdminMessages

/// Judges which nodes an agent can reach when it starts with nothing but its credential's addresses.
public struct CredentialReach {
  /// How few of the nodes that stay in the cluster a credential names.
  public enum Risk: Hashable, Sendable {
    case noNode
    case oneNode(String)
    case oneRegion(String)
  }

  /// A cluster survives the loss of a node, or of a region, from this many on.
  private static let leastForFailover: Int = 3

  /// Forgotten nodes are among them.
  private let nodes: [AdminClusterNode]
  /// Agents connect straight to the nodes, whose certificates are from the cluster's CA.
  private let isDirect: Bool

  public init(_ members: AdminListNodesResponse, _ status: AdminNodeStatus) {
    nodes = members.nodes
    isDirect = !status.edgeUrls.isEmpty && !status.edgeCaList.isEmpty
  }

  /// Returns nil if the credential outlasts every loss that the cluster survives.
  public func risk(of group: AdminCredentialGroup) -> Risk? {
    guard let named = nodes(behind: group)?.filter(\.stays) else { return nil }
    guard let first = named.first else { return .noNode }
    let staying: [AdminClusterNode] = nodes.filter(\.stays)
    if named.count == 1, staying.count >= Self.leastForFailover { return .oneNode(first.name) }
    let hasRegions: Bool = Set(staying.map(\.region)).count >= Self.leastForFailover
    return hasRegions && named.allSatisfy { $0.region == first.region }
      ? .oneRegion(first.region) : nil
  }

  /// Whether the credential names one of these nodes, and no other that is up and stays. `leaving` has names or ids.
  public func isStranded(_ group: AdminCredentialGroup, without leaving: [String]) -> Bool {
    func leaves(_ node: AdminClusterNode) -> Bool {
      leaving.contains(node.name) || leaving.contains(node.nodeID)
    }
    guard let named = nodes(behind: group), named.contains(where: leaves) else { return false }
    return !named.contains { !leaves($0) && $0.stays && !["dead", "left"].contains($0.member) }
  }

  /// Whether the cluster knows none of the credential's addresses. It may then be a copy that was restored for a rehearsal.
  public func isElsewhere(_ group: AdminCredentialGroup) -> Bool {
    nodes(behind: group)?.isEmpty == true
  }

  /// Returns the credential's URLs of nodes that stay, and then the cluster's others. Returns nil if nothing changes, or if
  /// either side names something other than nodes: a proxy may have a certificate from another CA.
  public func renewedUrl(of group: AdminCredentialGroup, adding present: String) -> String? {
    guard nodes(behind: group) != nil, nodes(behind: AdminCredentialGroup(url: present)) != nil
    else { return nil }
    var seen: Set<String> = []
    let urls: [Substring] = (group.url + "," + present).split(separator: ",").filter { url in
      let address: String = Self.address(in: url.lowercased()[...])
      return nodes.contains { $0.stays && $0.isListed(at: address) }
        && seen.insert(address).inserted
    }
    let renewed: String = urls.joined(separator: ",")
    return urls.isEmpty || renewed == group.url ? nil : renewed
  }

  /// Returns nil if the addresses are unknown, or if one of them is no node's, as a load balancer's is.
  private func nodes(behind group: AdminCredentialGroup) -> [AdminClusterNode]? {
    if group.url.isEmpty { return nil }
    var named: [AdminClusterNode] = []
    for url in group.url.lowercased().split(separator: ",") {
      // Such a URL leads to the node on the agent's own machine, whichever that is.
      if url.hasPrefix("http://127.") || url.hasPrefix("http://localhost") { return nil }
      let address: String = Self.address(in: url)
      let found: [AdminClusterNode] = nodes.filter { $0.isListed(at: address) }
      named += found.filter { !named.contains($0) }
      // The cluster's CA certifies only the hosts of nodes. So another host is one that a node has moved away from.
      let isFormer: Bool =
        isDirect && group.hasClusterCa && !nodes.contains { $0.runs(on: host(of: address)) }
      if found.isEmpty, !isFormer { return nil }
    }
    return named
  }

  /// Returns `HOST:PORT`.
  private static func address(in url: Substring) -> String {
    let rest: Substring = url.drop { $0 != "/" }.dropFirst(2)
    let place: String = String(rest.prefix { $0 != "/" })
    let hasPort: Bool = place.contains(":") && !place.hasSuffix("]")
    return hasPort ? place : place + (url.hasPrefix("https:") ? ":443" : ":80")
  }
}

private func host(of address: String) -> Substring {
  address.lowercased().split(separator: ":", omittingEmptySubsequences: false).dropLast()
    .joined(separator: ":")[...]
}

extension AdminClusterNode {
  fileprivate var stays: Bool { !forgotten && ring != "draining" }

  fileprivate func isListed(at place: String) -> Bool {
    http.lowercased() == place || edgeTls.lowercased() == place
  }

  fileprivate func runs(on name: Substring) -> Bool {
    [address, http, edgeTls].contains { host(of: $0) == name }
  }
}

extension [AdminCredentialGroup] {
  /// Names the first credentials, and counts the others.
  public var names: String {
    let shown: [String] = Set<String>(flatMap(\.names)).sorted().prefix(20).map(\.self)
    let unnamed: Int = reduce(0) { $0 + Int($1.count) - $1.names.count(where: shown.contains) }
    return Readable.list(shown) + (unnamed > 0 ? " and \(unnamed) more" : "")
  }
}
