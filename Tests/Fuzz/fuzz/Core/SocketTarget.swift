import AgentBase
import Base
import RelayAccess
import Seeded
import SocketNetwork
import WebSocket

/// A node's bytes for a `SocketNetwork` with two calls. Each call ends exactly once, and no socket or timer outlives them.
struct SocketTarget: FuzzTarget {
  static let name = "socket-client"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]
  let words: [[UInt8]]

  init() {
    let envelopes: [[UInt8]] = [
      [1, 0, 0, 0, 1] + Array(":status: 200\n".utf8), [2, 0, 0, 0, 1, 0, 0, 0, 0, 2, 8],
      [2, 0, 0, 0, 1, 1], [5, 0, 0, 0, 0, 255, 255, 255, 255], [5, 0, 0, 0, 2, 127, 255, 255, 255],
      [6, 0, 0, 0, 2], [4, 0, 0, 0, 2, 0, 0, 0, 7],
      [3, 0, 0, 0, 1] + Array("grpc-status: 12\ngrpc-message: %41\n".utf8),
    ]
    let frames: [[UInt8]] = envelopes.map { [0x82, UInt8(clamping: $0.count)] + $0 }
    corpus = [Array(frames.joined()), frames[1] + frames[2]]
    words = frames + [[0x89, 1, 7], [0x88, 3, 3, 232, 65]]
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    let host = PlayedHost()
    let network = SocketNetwork(host, variables: [:], on: host)
    guard let place = try? ServicePlace("http://n:1", pinned: nil, on: network) else {
      throw Finding("the address is refused")
    }
    let connection = network.connect(to: place, over: .websocket, ConnectionTimeouts(addresses: 1))
    let streams: [any HostStream] = ["/a", "/b"].map { connection.open($0, metadata: [], host) }
    host.upgrade()
    var rest = input[...]
    while !rest.isEmpty {
      let stream: any HostStream = streams[random.below(2)]
      if random.oneIn(4) { stream.pauseReading() } else { stream.resumeReading() }
      stream.send(Bytes([0, 0, 0, 0, 0]))
      let count: Int = 1 + random.below(rest.count)
      host.receive(UnsafeRawBufferPointer(rebasing: rest.prefix(count)))
      rest = rest.dropFirst(count)
    }
    for stream in streams { stream.resumeReading() }
    network.close()
    host.runPosts()
    try check(host.ends == 2, "two calls have \(host.ends) ends")
    try check(host.socket == nil && host.timers == 0, "a socket or a timer is left")
    return host.messages > 0
  }
}

/// A host with one socket, whose clock never advances.
private final class PlayedHost: SocketHost, HostLoop, RpcReceiver, @unchecked Sendable {
  let now = Now(monotonic: .zero, wall: .zero)
  private(set) var socket: ByteSocket?
  private(set) var timers: Int = 0
  private(set) var messages: Int = 0
  private(set) var ends: Int = 0
  private var lastWrite: [UInt8] = []
  private var posts = Fifo<() -> Void>()

  func upgrade() {
    socket?.receiveConnected()
    runPosts()
    let key = lastWrite.split { $0 <= 0x20 }.first { $0.last == UInt8(ascii: "=") } ?? []
    let proof: String = ClientHandshake.proof(of: String(decoding: key, as: UTF8.self))
    let answer: String =
      "HTTP/1.1 101\nupgrade:websocket\nsec-websocket-protocol:posthouse.v1\nsec-websocket-accept:\(proof)\n\n"
    Array(answer.utf8).withUnsafeBytes { receive($0) }
  }

  func receive(_ bytes: UnsafeRawBufferPointer) {
    if let socket { socket.receive(bytes) }
    runPosts()
  }

  func runPosts() { while let work = posts.pop() { work() } }

  func dial(_ host: String, port: UInt16, tls: TlsRequest?, for socket: ByteSocket) -> UInt32 {
    self.socket = socket
    return 1
  }

  func secure(_ number: UInt32, _ tls: TlsRequest) {}
  func write(_ number: UInt32, _ bytes: UnsafeRawBufferPointer) { lastWrite = Array(bytes) }
  func close(_ number: UInt32) { socket = nil }
  func objection(toCAs pem: String) -> String? { nil }

  func readClock() -> Instant { .zero }
  func random() -> UInt64 { 0 }
  func post(_ work: @escaping @Sendable () -> Void) { posts.append(work) }

  func schedule(after pause: Interval, _ work: @escaping () -> Void) -> Cancellation {
    var isSet: Bool = true
    timers += 1
    return Cancellation { [self] in if exchange(&isSet, with: false) { timers -= 1 } }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) { messages += 1 }
  func receiveEnd(_ end: RpcEnd) { ends += 1 }
}
