internal import Base

/// A set of channels: `org/*`, `org/namespace/*`, or one channel by its name. Compared by bytes. A star stands for whole
/// components, because a SLIM name may carry only their hashes. Each form may end in `@cluster`, for the channels of a peer.
public struct ChannelPattern: Hashable, Sendable, CustomStringConvertible {
  /// The whole name, or what stands before the star.
  let prefix: [UInt8]
  private let isOpen: Bool
  /// The cluster behind a star. In a whole name, `@` may also be part of the name of a channel here.
  public let peer: String?

  /// nil: the text has none of the three forms, or holds a blank or control character.
  public init?(_ whole: String) {
    guard whole.utf8.count <= Limits.channelNameBytes else { return nil }
    let qualified = QualifiedName(whole).flatMap { $0.name.hasSuffix("*") ? $0 : nil }
    let text = qualified?.name ?? whole
    peer = qualified?.cluster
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

  public var description: String {
    String(decoding: prefix, as: UTF8.self) + (isOpen ? "*" : "") + (peer.map { "@" + $0 } ?? "")
  }

  /// The pattern as a peer is to enforce it; nil: it is not for that peer.
  func text(at cluster: String) -> String? {
    QualifiedName(description).flatMap {
      $0.cluster == cluster && ChannelPattern($0.name) != nil ? $0.name : nil
    }
  }

  func matches(_ channel: String) -> Bool {
    isOpen ? peer == nil && channel.utf8.starts(with: prefix) : channel.utf8.elementsEqual(prefix)
  }

  func contains(_ other: ChannelPattern) -> Bool {
    // A whole name that ends in a cluster's gives rights both here and there.
    isOpen
      ? other.prefix.starts(with: prefix) && other.peer == peer
        && (other.isOpen || QualifiedName(other.description) == nil) : self == other
  }
}
