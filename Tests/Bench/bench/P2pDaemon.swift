import Foundation
import Glibc

/// A libp2p peer behind the control socket of `p2pd`: go-libp2p's own daemon, or ours, which speaks the same there. A message is
/// a varint of its length, then protobuf.
final class P2pDaemon {
  private enum Call: UInt64 { case identify = 0, connect, open, handle, disconnect = 7 }

  let child: ChildProcess
  private let control: String
  private let folder: URL
  /// The peer's id and address, as bytes.
  let peer: [UInt8]
  let address: [UInt8]
  /// The same as text, for our own programs.
  let place: String

  /// `program` gets the path of its control socket by `arguments`.
  init(_ program: URL, in folder: URL, isQuic: Bool, _ arguments: (String) -> [String]) throws {
    self.folder = folder
    control = folder.appendingPathComponent("\(UUID().uuidString.prefix(8))").path
    child = try ChildProcess(program, arguments(control), directory: folder)
    let deadline = Date().addingTimeInterval(20)
    while true {
      do {
        let told = try P2pDaemon.ask(control, .identify, []).answer.field(4).map(P2pWords.init)
        guard let told, let peer = told.field(1), let address = told.fields(2).first else {
          throw BenchTrouble("\(program.lastPathComponent) does not say who it is")
        }
        self.peer = peer
        self.address = address
        break
      } catch {
        if Date() > deadline || !child.process.isRunning {
          child.end()
          throw error
        }
        usleep(20_000)
      }
    }
    // /ip4: its code and four bytes; then the code of tcp (one byte) or udp (two), and the port.
    let port = address.dropFirst(isQuic ? 7 : 6).prefix(2).reduce(0) { $0 << 8 | Int($1) }
    place = "/ip4/127.0.0.1/" + (isQuic ? "udp/\(port)/quic-v1" : "tcp/\(port)")
  }

  private static func ask(
    _ path: String, _ call: Call, _ body: [UInt8]
  ) throws -> (answer: P2pWords, socket: UnixSocket) {
    let socket = try UnixSocket(connecting: path)
    try socket.send(P2pWords.counted(P2pWords.field(1, call.rawValue) + body))
    let answer = P2pWords(try socket.receiveMessage())
    guard answer.number(1) == 0 else {
      let reason = answer.field(2).map(P2pWords.init)?.field(1) ?? []
      throw BenchTrouble("\(call): \(String(decoding: reason, as: UTF8.self))")
    }
    return (answer, socket)
  }

  func connect(to other: P2pDaemon) throws {
    let body =
      P2pWords.field(1, other.peer) + P2pWords.field(2, other.address) + P2pWords.field(3, 10)
    _ = try P2pDaemon.ask(control, .connect, P2pWords.field(2, body))
  }

  func disconnect(from other: P2pDaemon) throws {
    _ = try P2pDaemon.ask(control, .disconnect, P2pWords.field(7, P2pWords.field(1, other.peer)))
  }

  /// A stream to a connected peer: what is written to the socket goes there.
  func open(to other: P2pDaemon, _ name: String) throws -> UnixSocket {
    let body =
      P2pWords.field(1, other.peer) + P2pWords.field(2, Array(name.utf8)) + P2pWords.field(3, 10)
    return try P2pDaemon.ask(control, .open, P2pWords.field(3, body)).socket
  }

  /// Has the daemon hand each stream of this protocol to `serve`, on a thread of its own.
  func handle(_ name: String, _ serve: @escaping @Sendable (UnixSocket) -> Void) throws {
    let path = folder.appendingPathComponent("\(UUID().uuidString.prefix(8))").path
    let listener = try UnixSocket(listeningAt: path)
    // The multiaddr of a Unix socket: its code, 400, and the path behind its length.
    let place = P2pWords.varint(400) + P2pWords.counted(Array(path.utf8))
    let body =
      P2pWords.field(1, place) + P2pWords.field(2, Array(name.utf8)) + P2pWords.field(3, 0)
    _ = try P2pDaemon.ask(control, .handle, P2pWords.field(4, body))
    Thread {
      while let socket = listener.accept() {
        Thread {
          // Who calls, from where, and by which protocol.
          if (try? socket.receiveMessage()) != nil { serve(socket) }
        }.start()
      }
    }.start()
  }
}

/// The little protobuf that `p2pd` speaks.
struct P2pWords {
  private var found: [(number: UInt64, bytes: [UInt8]?, value: UInt64)] = []

  init(_ message: [UInt8]) {
    var rest = message[...]
    while !rest.isEmpty {
      let key = P2pWords.takeVarint(&rest)
      let value = P2pWords.takeVarint(&rest)
      let bytes = key & 7 == 2 ? Array(rest.prefix(Int(clamping: value))) : nil
      rest = rest.dropFirst(bytes?.count ?? 0)
      found.append((key >> 3, bytes, value))
    }
  }

  func number(_ number: UInt64) -> UInt64? { found.first { $0.number == number }?.value }
  func fields(_ number: UInt64) -> [[UInt8]] {
    found.filter { $0.number == number }.compactMap(\.bytes)
  }
  func field(_ number: UInt64) -> [UInt8]? { fields(number).first }

  static func takeVarint(_ rest: inout ArraySlice<UInt8>) -> UInt64 {
    var (value, shift): (UInt64, UInt64) = (0, 0)
    while let byte = rest.popFirst() {
      value |= UInt64(byte & 0x7f) << shift
      if byte < 0x80 { break }
      shift += 7
    }
    return value
  }

  static func varint(_ number: UInt64) -> [UInt8] {
    number < 0x80 ? [UInt8(number)] : [UInt8(number & 0x7f) | 0x80] + varint(number >> 7)
  }
  static func counted(_ bytes: [UInt8]) -> [UInt8] { varint(UInt64(bytes.count)) + bytes }
  static func field(_ number: UInt64, _ bytes: [UInt8]) -> [UInt8] {
    varint(number << 3 | 2) + counted(bytes)
  }
  static func field(_ number: UInt64, _ value: UInt64) -> [UInt8] {
    varint(number << 3) + varint(value)
  }
}

/// A blocking Unix socket.
final class UnixSocket: Sendable {
  private let descriptor: Int32

  private init(_ descriptor: Int32) { self.descriptor = descriptor }
  deinit { close(descriptor) }

  private convenience init(
    _ path: String, _ use: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32
  ) throws {
    var place = sockaddr_un()
    place.sun_family = sa_family_t(AF_UNIX)
    guard path.utf8.count < MemoryLayout.size(ofValue: place.sun_path) else {
      throw BenchTrouble("the path of a socket is too long: \(path)")
    }
    withUnsafeMutableBytes(of: &place.sun_path) { $0.copyBytes(from: path.utf8) }
    let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
    let done = withUnsafePointer(to: &place) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        use(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
      }
    }
    guard done == 0 else {
      close(descriptor)
      throw BenchTrouble("\(path): \(String(cString: strerror(errno)))")
    }
    self.init(descriptor)
  }

  convenience init(connecting path: String) throws { try self.init(path) { connect($0, $1, $2) } }

  convenience init(listeningAt path: String) throws {
    try self.init(path) { bind($0, $1, $2) == 0 ? listen($0, 64) : -1 }
  }

  func accept() -> UnixSocket? {
    let next = Glibc.accept(descriptor, nil, nil)
    return next < 0 ? nil : UnixSocket(next)
  }

  func send(_ bytes: [UInt8]) throws {
    try bytes.withUnsafeBytes { all in
      var sent = 0
      while sent < all.count {
        let count = write(descriptor, all.baseAddress! + sent, all.count - sent)
        guard count > 0 else { throw BenchTrouble("a stream's socket takes nothing more") }
        sent += count
      }
    }
  }

  /// 0: the end.
  func receive(into place: UnsafeMutableRawBufferPointer) -> Int {
    max(0, read(descriptor, place.baseAddress, place.count))
  }

  func receive(_ count: Int) throws -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    var got = 0
    while got < count {
      let more = bytes.withUnsafeMutableBytes { receive(into: .init(rebasing: $0[got...])) }
      guard more > 0 else { throw BenchTrouble("a socket ended after \(got) of \(count) bytes") }
      got += more
    }
    return bytes
  }

  func receiveMessage() throws -> [UInt8] {
    var head = try receive(1)
    while head.last! >= 0x80 { head += try receive(1) }
    var rest = head[...]
    return try receive(Int(clamping: P2pWords.takeVarint(&rest)))
  }
}
