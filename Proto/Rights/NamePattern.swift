/// The name of an agent or a skill, or a prefix and `*`, such as `report-*`. Compared by bytes.
public struct NamePattern: Sendable, Hashable, CustomStringConvertible {
  package let prefix: [UInt8]
  package let isOpen: Bool

  public init(_ text: String) throws(CredentialError) {
    isOpen = text.utf8.last == UInt8(ascii: "*")
    prefix = Array(text.utf8.dropLast(isOpen ? 1 : 0))
    try require(
      (1...CredentialLimits.nameBytes).contains(text.utf8.count),
      "a name must have 1 to \(CredentialLimits.nameBytes) bytes")
    try require(
      prefix.allSatisfy { $0 >= 0x20 && $0 != 0x7f && $0 != UInt8(ascii: "*") },
      "the name \(text.debugDescription) has a control character, or a * before its end")
  }

  public var description: String { String(decoding: prefix, as: UTF8.self) + (isOpen ? "*" : "") }

  /// The one name that matches; nil: the pattern ends in `*`.
  public var name: String? { isOpen ? nil : description }

  public func matches(_ name: String) -> Bool {
    isOpen ? name.utf8.starts(with: prefix) : name.utf8.elementsEqual(prefix)
  }

  /// The narrower of two patterns that match a name has the higher rank.
  public var rank: Int { isOpen ? prefix.count : .max }

  /// Whether this pattern matches every name that the other one matches.
  public func covers(_ other: NamePattern) -> Bool {
    isOpen ? other.prefix.starts(with: prefix) : self == other
  }

  public func overlaps(_ other: NamePattern) -> Bool { covers(other) || other.covers(self) }
}
