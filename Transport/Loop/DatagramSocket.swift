internal import Base
internal import CSys

/// Where datagrams come from or go to.
public struct DatagramAddress: Sendable, Hashable, CustomStringConvertible {
  var place = sys_place()

  init() {}
  init(_ place: sys_place) { self.place = place }

  /// `host`: an IP address or `localhost`. `NameLookup` finds the addresses of other names.
  public init(host: String, port: UInt16) throws(SocketError) {
    let bad = sys_place_find(host, port, &place)
    if bad != 0 { throw SocketError("looking up \(host)", bad) }
  }

  /// From the kernel's form; nil when the bytes are no address.
  public init?(socketAddress: UnsafeRawPointer?, count: Int) {
    guard let socketAddress, count > 0, count <= MemoryLayout.size(ofValue: place.words) else {
      return nil
    }
    withUnsafeMutableBytes(of: &place.words) {
      $0.copyMemory(from: UnsafeRawBufferPointer(start: socketAddress, count: count))
    }
    place.length = UInt32(count)
  }

  public static func == (a: DatagramAddress, b: DatagramAddress) -> Bool { a.isSame(as: b) }

  public func hash(into hasher: inout Hasher) {
    withSocketAddress { hasher.combine(bytes: UnsafeRawBufferPointer(start: $0, count: $1)) }
  }

  public func isSame(as other: DatagramAddress) -> Bool {
    withSocketAddress { own, count in
      other.withSocketAddress { their, theirCount in
        sameBytes(
          UnsafeRawBufferPointer(start: own, count: count),
          UnsafeRawBufferPointer(start: their, count: theirCount))
      }
    }
  }

  public var isV6: Bool { place.length > 16 }
  public var port: UInt16 { withUnsafePointer(to: place) { sys_place_port($0) } }

  public var peer: PeerAddress {
    var text = [CChar](repeating: 0, count: 80)
    let kind = withUnsafePointer(to: place) { sys_place_text($0, &text, text.count) }
    let words = String(
      decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    return PeerAddress(kind: kind == 1 ? .loopback : .remote, text: words)
  }

  public var description: String { peer.text }

  /// Lends the kernel's form: a `sockaddr` and its length.
  public func withSocketAddress<T>(_ work: (UnsafeRawPointer, Int) -> T) -> T {
    withUnsafePointer(to: place) { work($0, Int($0.pointee.length)) }
  }
}

/// Both ends of a datagram's way.
public struct DatagramPath: Sendable, Equatable {
  public var local: DatagramAddress
  public var remote: DatagramAddress

  public init(local: DatagramAddress, remote: DatagramAddress) {
    self.local = local
    self.remote = remote
  }
}

/// A UDP socket on its loop. Used on the loop's thread.
open class DatagramSocket: EventSource, @unchecked Sendable {
  /// Bytes of one read: as many datagrams of one sender as the kernel hands over at once.
  private static let readBytes = 64 << 10
  private var descriptor: Int32
  /// Where it is bound; with the real port when 0 was asked for.
  public let address: DatagramAddress
  /// EPOLLOUT is watched only while the socket is full: a UDP socket signals it after every send.
  private var isFull = false {
    didSet { loop.watch(self, descriptor: descriptor, events: events) }
  }
  private var reads = true
  private var tracksPaths = false
  private var events: UInt32 {
    EPOLLET.rawValue | (reads ? EPOLLIN.rawValue : 0) | (isFull ? EPOLLOUT.rawValue : 0)
  }
  /// On the loop's list of sources that read on in its next turn.
  private var willReadOn = false

  /// Reads a bound socket, which others may hold, too.
  public init(_ socket: ListenSocket, on loop: EventLoop) throws(SocketError) {
    descriptor = socket.duplicate() ?? -1
    var place = sys_place()
    let bad = sys_udp_adopt(descriptor, &place)
    address = DatagramAddress(place)
    super.init(loop: loop)
    if bad != 0 { throw SocketError("reading datagrams at \(socket.endpoint)", bad) }
  }

  /// Registers with the loop. `reading` false: this object only sends, and another one reads the socket.
  public final func start(reading: Bool = true) {
    reads = reading
    _ = loop.register(self, descriptor: descriptor, events: events)
  }

  /// Puts real local addresses into paths, so that a socket bound to all addresses answers from the address that was asked.
  public final func trackPaths() {
    tracksPaths = true
    sys_udp_track_paths(descriptor, address.isV6 ? 1 : 0)
  }

  /// Turns `receiveRouteChange` on, for all sockets of the loop.
  public final func trackRoutes() {
    if loop.routeWatcher == nil { loop.routeWatcher = RouteWatcher(loop: loop) }
  }

  /// Turns `receiveRefused` on.
  public final func trackErrors() { sys_udp_track_errors(descriptor, address.isV6 ? 1 : 0) }

  public final func closeSocket() {
    if descriptor < 0 { return }
    // Others may hold the socket: closing it does not take it out of the loop's set.
    loop.forget(descriptor: descriptor)
    loop.unregister(self)
    sys_close(descriptor)
    descriptor = -1
  }

  public final var isClosed: Bool { descriptor < 0 }

  /// Datagrams of one sender: each of `segment` bytes, the last one may be shorter.
  open func receive(_ bytes: UnsafeRawBufferPointer, segment: Int, over path: DatagramPath) {}
  /// Follows the last `receive` of a batch of reads.
  open func receiveBatchEnd() {}
  /// This machine's addresses or routes have changed.
  open func receiveRouteChange() {}
  /// ICMP reports a closed port, quoting the start of the datagram that was sent there.
  open func receiveRefused(_ quoted: UnsafeRawBufferPointer) {}
  /// The socket takes datagrams again, after `send` has returned false.
  open func receiveWritable() {}

  /// Sends bytes as datagrams of `segment` bytes, the last one may be shorter. Datagrams that the network refuses are lost, as
  /// others are on their way.
  /// - Returns: false when the socket is full: nothing was sent, and `receiveWritable` follows.
  public final func send(
    _ bytes: UnsafeRawBufferPointer, segment: Int, over path: DatagramPath
  ) -> Bool {
    if descriptor < 0 { return true }
    var target = path.remote.place
    var source = tracksPaths ? path.local.place : sys_place()
    let sent = sys_udp_send(
      descriptor, bytes.baseAddress, bytes.count, UInt16(clamping: segment), &target, &source)
    if sys_is_again(sent) == 0 { return true }
    isFull = true
    return false
  }

  open override func receiveReady(_ mask: UInt32) {
    if mask & EPOLLOUT.rawValue != 0, isFull {
      isFull = false
      receiveWritable()
    }
    if mask & EPOLLIN.rawValue != 0 { readSome() }
    if mask & EPOLLERR.rawValue != 0 { readErrors() }
  }

  private func readErrors() {
    while descriptor >= 0 {
      let count = sys_udp_refused(descriptor, loop.readBuffer.baseAddress, Self.readBytes)
      if count < 0 { return }
      if count > 0 { receiveRefused(UnsafeRawBufferPointer(rebasing: loop.readBuffer[..<count])) }
    }
  }

  open override func readOn() {
    willReadOn = false
    readSome()
  }

  private func readSome() {
    defer { receiveBatchEnd() }
    var from = DatagramAddress()
    var local = address
    var segment: UInt16 = 0
    for _ in 0..<64 {
      if descriptor < 0 { return }
      let count = sys_udp_receive(
        descriptor, loop.readBuffer.baseAddress, Self.readBytes, &from.place, &local.place, &segment
      )
      // An ICMP answer to an earlier datagram is an error here, and says nothing of the socket.
      if count < 0 {
        if sys_is_again(count) != 0 { return }
        continue
      }
      let bytes = UnsafeRawBufferPointer(rebasing: loop.readBuffer[..<count])
      receive(
        bytes, segment: segment == 0 ? max(count, 1) : Int(segment),
        over: DatagramPath(local: local, remote: from))
    }
    if !willReadOn { loop.addReader(self) }
    willReadOn = true
  }

  open override func receiveLoopStopped() { closeSocket() }
}
