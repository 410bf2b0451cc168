internal import Base
internal import CSys

/// Gets a connected socket for a host name, or for any host behind a proxy. Belongs to its loop.
final class TcpDial {
  typealias Outcome = Result<(descriptor: Int32, kind: PeerAddress.Kind), SocketError>

  private let loop: EventLoop
  /// nil once the dial is over.
  private var done: ((Outcome) -> Void)?
  private var race: AddressRace?
  /// nil without a proxy.
  private var tunnel: ProxyTunnel?
  /// The connection to the proxy, while its answer is awaited.
  private var proxySocket: PendingSocket?
  private var timer = TimerID.none

  /// Starts the dial. `done` is called once unless the dial is cancelled, never before this returns.
  init(
    host: String, port: UInt16, through proxy: HttpProxy?, from own: UInt16?,
    only filter: AddressFilter?, on loop: EventLoop,
    _ done: @escaping (Outcome) -> Void
  ) {
    self.loop = loop
    self.done = done
    tunnel = proxy.map { ProxyTunnel($0, to: .tcp(host: host, port: port)) }
    let firstPort = proxy?.port ?? port
    race = AddressRace(
      host: proxy?.host ?? host, port: firstPort, on: loop,
      attempt: { [self] address, race throws(SocketError) in
        if proxy == nil, filter?(address) == false { throw SocketError("not allowed") }
        return try attempt(address, firstPort, from: proxy == nil ? own : nil, in: race)
      }, failed: { [self] in finish(.failure(SocketError(tunnel?.unreachable($0) ?? $0))) })
  }

  /// The reason for giving up now.
  var timeoutReason: String {
    guard let race else { return tunnel?.failure("timed out").description ?? "timed out" }
    return tunnel?.unreachable(race.timeoutReason) ?? race.timeoutReason
  }

  func cancel() {
    done = nil
    loop.cancel(timer)
    race.take()?.end()
    proxySocket.take()?.close()
  }

  private func finish(_ outcome: Outcome) {
    let callback = done
    cancel()
    callback?(outcome)
  }

  private func attempt(
    _ address: String, _ port: UInt16, from own: UInt16?, in race: AddressRace
  ) throws(SocketError) -> AddressRace.Abort {
    let (descriptor, kind) = Connection.startSocket(address, port, from: own)
    if descriptor < 0 { throw SocketError(errorText(descriptor)) }
    let socket = try PendingSocket(descriptor, on: loop)
    socket.onReady = { [self] in
      let result = sys_connect_result(descriptor)
      if result != 0 {
        socket.close()
        return race.receiveFailure(of: address, errorText(result))
      }
      self.race.take()?.end(winner: address)
      if tunnel == nil {
        finish(.success((socket.release(), kind)))
      } else {
        askProxy(over: socket)
      }
    }
    return socket.close
  }

  // MARK: the proxy

  private func askProxy(over socket: PendingSocket) {
    guard let tunnel else { return }
    proxySocket = socket
    // A new socket's buffer takes the whole request.
    let request = Array(tunnel.request.utf8)
    guard sys_send(socket.descriptor, request, request.count) == request.count else {
      return finish(.failure(tunnel.failure("the connection is lost")))
    }
    timer = loop.schedule(after: Limits.proxyTimeout) { [self] in
      finish(.failure(SocketError(timeoutReason)))
    }
    socket.onReady = { [self] in readAnswer(from: socket) }
    readAnswer(from: socket)
  }

  /// Reads byte by byte: what follows the head belongs to the connection's own protocol.
  private func readAnswer(from socket: PendingSocket) {
    var byte: UInt8 = 0
    do throws(SocketError) {
      while true {
        let count = sys_recv(socket.descriptor, &byte, 1)
        if sys_is_again(count) != 0 { return }
        if count <= 0, let tunnel { throw tunnel.earlyEnd }
        if try tunnel?.receive(byte) != false { break }
      }
      finish(.success((socket.release(), .remote)))
    } catch {
      finish(.failure(error))
    }
  }
}

/// A socket that no `Connection` owns yet.
private final class PendingSocket: EventSource, @unchecked Sendable {
  private(set) var descriptor: Int32
  /// Called when the socket has connected, has failed, or has bytes.
  var onReady: (() -> Void)?

  init(_ descriptor: Int32, on loop: EventLoop) throws(SocketError) {
    self.descriptor = descriptor
    super.init(loop: loop)
    guard loop.register(self, descriptor: descriptor, events: Connection.events) else {
      sys_close(descriptor)
      throw SocketError("the kernel refused to watch the socket")
    }
  }

  override func receiveReady(_ mask: UInt32) { onReady?() }

  /// Stops watching, and returns the descriptor.
  func release() -> Int32 {
    onReady = nil
    loop.forget(descriptor: descriptor)
    loop.unregister(self)
    defer { descriptor = -1 }
    return descriptor
  }

  func close() { if descriptor >= 0 { sys_close(release()) } }
}

extension Connection {
  /// Starts a connection to `endpoint` on `loop`, on its thread. Later failures reach the driver's `receiveClosed`, never before
  /// this returns. A name is looked up off the loop, and all its addresses are tried.
  ///
  /// `proxy`: asked for a tunnel, and to resolve the name. `own`: the port to leave from, where this process listens and shares
  /// it; if the kernel refuses, any port. `filter`: judges the addresses of a name that is looked up here.
  public static func dial(
    _ endpoint: Endpoint, on loop: EventLoop, wire: Wire?, driver: ConnectionDriver,
    through proxy: HttpProxy? = nil, from own: UInt16? = nil, only filter: AddressFilter? = nil
  ) throws(SocketError) -> Connection {
    func connection(_ descriptor: Int32, _ kind: PeerAddress.Kind) -> Connection {
      Connection(
        loop: loop, descriptor: descriptor,
        peer: PeerAddress(kind: kind, text: endpoint.description),
        wire: wire, driver: driver, connecting: true)
    }
    let socket: (descriptor: Int32, kind: PeerAddress.Kind)
    switch endpoint {
    case .unix(let path): socket = (sys_connect_unix(path), .unix)
    case .tcp(let host, let port) where proxy == nil && HostName.isAddress(host):
      socket = startSocket(host, port, from: own)
    case .tcp(let host, let port):
      guard host.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7f }) else {
        throw SocketError("\(host.debugDescription) is no host name")
      }
      let made = connection(-1, .remote)
      made.start(
        after: TcpDial(
          host: host, port: port, through: proxy, from: own, only: filter, on: loop, made.receive))
      return made
    }
    if socket.descriptor < 0 { throw SocketError("connecting to \(endpoint)", socket.descriptor) }
    let made = connection(socket.descriptor, socket.kind)
    made.start()
    return made
  }

  /// Starts to connect to an IP address. The descriptor is a negative error number when that fails at once.
  fileprivate static func startSocket(
    _ address: String, _ port: UInt16, from own: UInt16?
  ) -> (descriptor: Int32, kind: PeerAddress.Kind) {
    var kind: Int32 = 0
    var descriptor: Int32 = -1
    if let own { descriptor = sys_connect_tcp_from(own, address, port, &kind) }
    if descriptor < 0 { descriptor = sys_connect_tcp(address, port, &kind) }
    return (descriptor, kind == 1 ? .loopback : .remote)
  }
}
