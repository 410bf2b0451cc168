internal import Base
internal import Glibc
internal import Loop
import Testing
internal import Tls

/// Drives both ends of a handshake step by step, over a pair of sockets.
@Suite("TLS with a client that hangs up") final class AbandonedHandshakeTests {
  private let directory = "/tmp/posthouse-tls-\(UInt32.random(in: 0 ... .max))"
  private let client: Wire
  private let server: Wire
  private let clientSocket: Int32
  private let serverSocket: Int32

  init() throws {
    let files = try selfSigned(directory, "one")
    let trust = try TlsClientContext(TlsTrust(caFile: files.certificate), protocols: [.h2])
    client = try #require(trust.makeWire(serverName: "localhost"))
    server = try #require(try TlsServerContext(files, protocols: [.h2]).makeWire())
    var sockets: [Int32] = [-1, -1]
    let kind = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let result = socketpair(AF_UNIX, kind, 0, &sockets)
    try #require(result == 0)
    clientSocket = sockets[0]
    serverSocket = sockets[1]
    client.attach(descriptor: clientSocket, peer: PeerAddress(kind: .unix, text: "server"))
    server.attach(descriptor: serverSocket, peer: PeerAddress(kind: .unix, text: "client"))
  }

  deinit {
    close(clientSocket)
    close(serverSocket)
    system("rm -rf \(directory)")
  }

  private func step(_ wire: Wire) -> String {
    switch wire.handshake() {
    case .done: "done"
    case .needsMoreIO: "waits"
    case .failed(let why): why
    }
  }

  @Test("a server does not answer the hello of a client that has left", arguments: [false, true])
  func leftAfterHello(serverBegins: Bool) {
    if serverBegins { #expect(step(server) == "waits") }
    #expect(step(client) == "waits")
    shutdown(clientSocket, Int32(SHUT_WR))
    #expect(step(server) == "the peer closed the connection during the handshake")
    var answer = [UInt8](repeating: 0, count: 4_096)
    let answeredBytes = max(0, recv(clientSocket, &answer, answer.count, 0))
    #expect(answeredBytes == 0)
  }

  @Test("a request arrives although the client closes its side right after the handshake")
  func leftAfterRequest() {
    #expect([step(client), step(server), step(client)] == ["waits", "waits", "done"])
    let request: [UInt8] = [1, 2, 3]
    #expect(request.withUnsafeBytes { client.write($0) } == request.count)
    shutdown(clientSocket, Int32(SHUT_WR))
    #expect(step(server) == "done")
    var received = [UInt8](repeating: 0, count: request.count)
    let count = received.withUnsafeMutableBytes { server.read(into: $0) }
    #expect(count == request.count && received == request)
  }
}
