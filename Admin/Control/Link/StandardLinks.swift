public import Base

/// Opens the data directory of a stopped node, and serves the admin calls on a socket until `close`.
/// The program supplies it, so that this target compiles without waiting for `Relay`.
public typealias OfflineOpener =
  @Sendable (_ directory: String) throws(Fault) -> (socket: String, close: @Sendable () -> Void)

extension LinkOpeners {
  /// The real ways: gRPC, and a node of our own for a directory without one.
  static func standard(offline open: @escaping OfflineOpener) -> LinkOpeners {
    LinkOpeners(
      socket: { path throws(Fault) in try GrpcLink.socket(path) },
      remote: { node throws(Fault) in try GrpcLink.remote(node) },
      offline: { directory throws(Fault) in
        try ForeignLinks.refuse(in: directory)
        let node = try open(directory)
        do throws(Fault) {
          return try GrpcLink.socket(node.socket) { node.close() }
        } catch {
          node.close()
          throw error
        }
      })
  }
}
