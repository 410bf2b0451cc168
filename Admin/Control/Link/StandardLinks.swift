internal import Base

extension LinkOpeners {
  /// The real ways: gRPC, and a node of our own for a directory without one.
  static let standard = LinkOpeners(
    socket: { path throws(Fault) in try GrpcLink.socket(path) },
    remote: { node throws(Fault) in try GrpcLink.remote(node) },
    offline: { directory throws(Fault) in
      try ForeignLinks.refuse(in: directory)
      return try OfflineProgram.link(to: directory)
    })
}
