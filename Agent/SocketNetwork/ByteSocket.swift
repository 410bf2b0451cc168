internal import AgentBase
package import Base
internal import Http
internal import Loop
internal import RelayAccess

/// The way to a server.
struct SocketRoute {
  /// Its target is the prefix of all paths.
  let address: WebAddress
  let proxy: HttpProxy?
  var tls: TlsRequest?
}

/// Why a socket has closed.
struct SocketEnd {
  enum Cause {
    /// The peer has ended the stream of an open socket.
    case endOfStream
    /// An open socket has failed below TLS, as by a reset.
    case loss
    case other
  }

  static let here = SocketEnd(text: "closed here")

  var text: String
  var reason: FaultReason?
  var cause: Cause = .other
}

/// The protocol that runs on a `ByteSocket`.
protocol SocketUser: AnyObject {
  func receiveOpened()
  func receive(_ bytes: UnsafeRawBufferPointer)
  /// Appends what waits to the socket's output, which is about to be written.
  func fill()
  /// The last word, after which the socket releases its user.
  func receiveClosed(_ end: SocketEnd)
}

/// One socket of the host: leads it through a proxy's tunnel and TLS, and gathers the output of a turn into one write.
/// SAFETY: touched on the loop only.
package final class ByteSocket: @unchecked Sendable {
  private enum Phase { case connecting, tunnelling, securing, open, closed }

  let route: SocketRoute
  var output = OutputBuffer()
  private let set: SocketSet
  private var user: (any SocketUser)?
  private var number: UInt32 = 0
  private var phase: Phase = .connecting
  private var tunnel: ProxyTunnel?
  private var timer = Cancellation()
  private var isFlushPosted: Bool = false

  init(_ route: SocketRoute, in set: SocketSet) {
    self.route = route
    self.set = set
    tunnel = route.proxy.map { ProxyTunnel($0, to: route.address.endpoint) }
  }

  var loop: any HostLoop { self.set.loop }
  var isClosed: Bool { phase == .closed }

  // MARK: opening

  func start(for user: any SocketUser) {
    self.user = user
    let host: String = route.proxy?.host ?? route.address.host
    let port: UInt16 = route.proxy?.port ?? route.address.port
    number = set.host.dial(host, port: port, tls: tunnel == nil ? route.tls : nil, for: self)
    set.open[number] = self
    var timeout: Interval = Limits.connectTimeout
    if !HostName.isAddress(host) { timeout.nanoseconds += Limits.lookupTimeout.nanoseconds }
    enter(.connecting, for: timeout)
  }

  /// The reason for giving the dial up at this moment; nil once it is over.
  var pendingStep: String? {
    switch phase {
    case .connecting: dialFailure("timed out")
    case .tunnelling: tunnel?.failure("timed out").description
    case .securing: ConnectionText.handshakeTimeout
    case .open, .closed: nil
    }
  }

  private func dialFailure(_ cause: String) -> String {
    let first: Endpoint = route.proxy?.endpoint ?? route.address.endpoint
    let text: String = "connecting to \(first): \(cause)"
    return tunnel?.unreachable(text) ?? text
  }

  private func enter(_ next: Phase, for timeout: Interval) {
    phase = next
    timer.cancel()
    timer = loop.schedule(after: timeout) { [self] in
      close(SocketEnd(text: pendingStep ?? "timed out"))
    }
  }

  package func receiveConnected() {
    guard phase == .connecting else { return }
    guard let tunnel else { return reachServer() }
    enter(.tunnelling, for: Limits.proxyTimeout)
    output.append(utf8: tunnel.request)
    flush()
  }

  private func reachServer() {
    guard let tls = route.tls else { return open() }
    if tunnel != nil { set.host.secure(number, tls) }
    enter(.securing, for: Limits.connectTimeout)
  }

  package func receiveSecured() { if phase == .securing { open() } }

  private func open() {
    phase = .open
    timer.cancelAndClear()
    user?.receiveOpened()
    flushSoon()
  }

  // MARK: bytes

  package func receive(_ bytes: UnsafeRawBufferPointer) {
    var start: Int = 0
    do throws(SocketError) {
      while phase == .tunnelling, start < bytes.count {
        if try tunnel?.receive(bytes[start]) == true { reachServer() }
        start += 1
      }
    } catch {
      return close(SocketEnd(text: error.description))
    }
    if start == bytes.count { return }
    // A TLS server never speaks first, and bytes from before the handshake must not pass for the server's.
    if phase == .securing { return receiveClosed(failure: nil, reason: .notTls) }
    if phase == .open, let user { user.receive(UnsafeRawBufferPointer(rebasing: bytes[start...])) }
  }

  /// Has the user fill the output once the work at hand is done.
  func flushSoon() {
    guard phase == .open, !exchange(&isFlushPosted, with: true) else { return }
    loop.post { [self] in
      isFlushPosted = false
      flush()
    }
  }

  private func flush() {
    if phase == .open, let user { user.fill() }
    writeOutput()
  }

  private func writeOutput() {
    if isClosed || output.isEmpty { return }
    set.host.write(number, output.readable)
    output.consume(output.count)
  }

  // MARK: closing

  /// `failure`: the host's words; nil: the peer has ended the stream. `reason`: why TLS has failed.
  package func receiveClosed(failure: String?, reason: FaultReason?) {
    output = OutputBuffer()
    if phase == .securing || reason != nil {
      let why: String =
        switch reason {
        case nil: ConnectionText.endInHandshake(namesServer: true)
        case .notTls: ConnectionText.notTls
        case .noSharedProtocol: "the peer does not speak HTTP/1.1, so this may be a gRPC port"
        default: failure ?? ConnectionText.lost
        }
      close(SocketEnd(text: "TLS: \(why)", reason: reason ?? .tlsFailed))
    } else if phase == .connecting {
      close(SocketEnd(text: dialFailure(failure ?? ConnectionText.closedByPeer)))
    } else if phase == .tunnelling, let tunnel {
      close(SocketEnd(text: tunnel.earlyEnd.description))
    } else if failure == nil {
      close(SocketEnd(text: ConnectionText.closedByPeer, cause: .endOfStream))
    } else {
      close(SocketEnd(text: ConnectionText.lost, cause: .loss))
    }
  }

  func flushAndClose() {
    flush()
    close(.here)
  }

  /// Writes the output as it is, and tells the user before it returns. Only the first call counts.
  func close(_ end: SocketEnd) {
    if isClosed { return }
    writeOutput()
    phase = .closed
    output = OutputBuffer()
    timer.cancelAndClear()
    set.open[number] = nil
    set.host.close(number)
    if let user = user.take() { user.receiveClosed(end) }
  }
}
