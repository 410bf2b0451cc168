import Grpc
import Http
import Http3
import NodeCore
import Quic
import Tls

/// The node's HTTP/3 listener and its certificate.
///
/// The listener drains with GOAWAY. In a hot restart it then leaves new clients unanswered, and the next process answers
/// their retransmissions on the same socket. The two processes cannot overlap, because each would receive the other's
/// packets. After a crash, a client's next packet gets a stateless reset, provided that the node's key, name and address are
/// unchanged.
struct QuicFront {
  let listener: QuicListener
  /// The same files as OpenSSL reads them: it judges dates and succession, as for the TCP listeners.
  let context: TlsServerContext
  private let files: TlsFiles

  /// `nodeName` keeps the stateless resets of nodes apart that share a key and a wildcard address.
  init(
    _ socket: ListenSocket, _ files: TlsFiles, nodeName: String, grpc: GrpcServer, web: HttpServer
  ) throws {
    self.files = files
    context = try TlsServerContext(files, protocols: [])
    let certificate = try QuicFront.load(files)
    let secret = try certificate.secret(
      for: "stateless resets of \(nodeName) at \(socket.endpoint)")
    listener = try grpc.listen(
      http3: socket, certificate: certificate, web: web, resetSecret: secret)
  }

  @discardableResult static func load(_ files: TlsFiles) throws -> QuicCertificate {
    try QuicCertificate(chainFile: files.certificate, keyFile: files.key)
  }

  /// Reads the files again for new connections. On failure the old certificate stays.
  func reload() throws {
    let certificate = try QuicFront.load(files)
    try context.reload()
    listener.use(certificate)
  }
}
