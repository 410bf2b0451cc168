internal import Base

/// A set of channels: `org/*`, `org/namespace/*`, or one channel by its name. Compared by bytes. A star stands for whole
/// components, because a SLIM name may carry only their hashes.
public struct ChannelPattern: Hashable, Sendable, CustomStringConvertible {
  /// The whole name, or what stands before the star.
  let prefix: [UInt8]
  private let isOpen: Bool

  /// nil: the text has none of the three forms, or holds a blank or control character.
  public init?(_ text: String) {
    guard text.utf8.count <= Limits.channelNameBytes else { return nil }
    isOpen = text.utf8.last == UInt8(ascii: "*")
    prefix = Array(text.utf8.dropLast(isOpen ? 1 : 0))
    guard prefix.allSatisfy({ $0 > 0x20 && $0 != 0x7f && $0 != UInt8(ascii: "*") }),
      !isOpen || prefix.last == UInt8(ascii: "/")
    else { return nil }
    let parts = components
    guard isOpen ? parts.count <= 2 : parts.count == 3, isOrgName(parts[0]),
      !parts.contains(where: \.isEmpty)
    else { return nil }
  }

  /// The org, namespace and service, as far as the pattern fixes them.
  public var components: [String] {
    prefix.dropLast(isOpen ? 1 : 0)
      .split(separator: UInt8(ascii: "/"), maxSplits: 2, omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
  }

  public var description: String { String(decoding: prefix, as: UTF8.self) + (isOpen ? "*" : "") }

  func matches(_ channel: String) -> Bool {
    isOpen ? channel.utf8.starts(with: prefix) : channel.utf8.elementsEqual(prefix)
  }

  func contains(_ other: ChannelPattern) -> Bool {
    isOpen ? other.prefix.starts(with: prefix) : self == other
  }
}
