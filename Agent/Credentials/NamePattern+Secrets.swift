import Digest

// Names form a tree of secrets (Goldreich, Goldwasser and Micali): each byte leads from a node to its child by one HMAC, and the
// end of a name leads to a leaf. The node of a pattern gives the secrets of all names that match, and of no other name.
extension NamePattern {
  /// Returns this pattern's node in the tree with the given top.
  func node(below top: [UInt8]) -> [UInt8] { Self.descend(from: top, by: prefix, toLeaf: !isOpen) }

  /// Returns the secret of a name, given this pattern's node; nil: the name does not match.
  func leaf(of name: String, below node: [UInt8]) -> [UInt8]? {
    guard matches(name) else { return nil }
    return Self.descend(from: node, by: name.utf8.dropFirst(prefix.count), toLeaf: isOpen)
  }

  private static func descend(from node: [UInt8], by path: some Sequence<UInt8>, toLeaf: Bool)
    -> [UInt8]
  {
    let last = path.reduce(node) { hmacSHA256(key: $0, [$1]) }
    return toLeaf ? hmacSHA256(key: last, Array("leaf".utf8)) : last
  }
}
