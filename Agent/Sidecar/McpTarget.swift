internal import Base
internal import Grpc
internal import P2P
internal import TaskMessages

/// Reads the `target` of the tool `send_task`: a URL, a peer, or else a skill.
enum McpTarget {
  /// Returns the target, and the name of its kind in the tool's answer. Text that is meant as a URL or a peer is never taken for
  /// a skill: it is refused for what it is, here or by whoever looks it up.
  static func read(
    _ text: String, isSkill: Bool
  ) throws(GrpcError) -> (target: AnycastSendTaskRequest.Target, mode: String) {
    if isSkill { return (.skillID(text), "anycast") }
    let name = String(
      text.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
    let lower = name.lowercased()
    if lower.hasPrefix("http:") || lower.hasPrefix("https:")
      || name.drop(while: { $0 != ":" }).hasPrefix("://")
    {
      return (.url(name), "http_bridge")
    }
    // The beginning of an id may be a multihash too, without a key in it.
    let isPeer = (try? PeerID(name)).map { $0.key != nil || !name.hasPrefix("1") } ?? false
    if isPeer || (try? PeerID(didKey: name)) != nil
      || name.hasPrefix("did:web:") || name.hasPrefix("did:dns:")
    {
      return (.peerID(name), "direct")
    }
    func refusal(_ why: String) -> GrpcError {
      GrpcError(.invalidArgument, "target: \(name.prefix(200)) \(why); for a skill, set by_skill")
    }
    if lower.hasPrefix("did:") { throw refusal("is no valid did:key, did:web or did:dns") }
    if lower.hasPrefix("12d3koo") { throw refusal("is no valid peer id") }
    if (try? Multiaddr(name)) != nil, name.hasPrefix("/") {
      throw refusal("is a multiaddr, not a peer id")
    }
    let host = name.prefix { $0 != ":" }
    let port = name.dropFirst(host.count + 1).prefix { $0 != "/" }
    if UInt16(port) != nil, host == "localhost" || host.contains(".") {
      throw refusal("is an address without http:// or https://")
    }
    return (.skillID(text), "anycast")
  }
}
