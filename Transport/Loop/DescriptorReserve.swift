/// The file descriptors that a process keeps free of accepted connections, for its own files and the connections that it dials.
///
/// The kernel hands out the lowest free number (POSIX, "File Descriptor Allocation"). So the reserve is the highest numbers below
/// the limit on open files, and nothing has to be counted. A node whose own files do not fit into the reserve exits.
public struct DescriptorReserve: Sendable {
  /// The part of the reserve that one listener may use, as a divisor: a flood on one port does not lock the others.
  public enum Share: Int, Sendable {
    case clients = 64
    case operators = 16
    case nodes = 4
  }

  public let limit: Int
  /// An eighth of the limit and at least 1,024, but never more than half.
  public var count: Int { min(limit / 2, max(1_024, limit / 8)) }

  /// `limit`: RLIMIT_NOFILE.
  public init(limit: Int) { self.limit = limit }

  /// Whether a listener with `open` connections may keep one that was accepted as `descriptor`.
  public func admits(_ descriptor: Int32, open: Int, share: Share) -> Bool {
    !(limit - count..<limit).contains(Int(descriptor)) || open < count / share.rawValue
  }
}
