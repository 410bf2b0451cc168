import Base
import Codec
import Loop
import P2P
import P2PHost

/// The control socket of go-libp2p's daemon `p2pd`, in front of our peer: a program that drives one drives the other, and both
/// pay for the same two Unix sockets. A message is a varint of its length, then protobuf.
///
/// Served: IDENTIFY, CONNECT, STREAM_OPEN, STREAM_HANDLER and DISCONNECT.
final class ControlDoor: @unchecked Sendable {
  private enum Kind: UInt64 { case identify = 0, connect, open, handle, disconnect = 7 }

  private let host: PeerHost
  private var listener: Listener?
  /// Calls of CONNECT that wait until the peer has said what it is, by the number of the connection.
  private var connecting: [UInt64: () -> Void] = [:]

  init(_ host: PeerHost, at path: String) throws(SocketError) {
    self.host = host
    // Only the loop of the listener and the host uses this object.
    listener = try Listener(.unix(path: path), loops: [host.loop]) { [unowned self] _, _ in
      (ControlCall(self), nil)
    }
    host.loop.post { [self] in
      host.onIdentify = { [unowned self] link in
        connecting.removeValue(forKey: link.number)?()
      }
    }
  }

  /// Answers a request; from here on, the connection may carry a stream.
  func receive(_ request: [UInt8], from call: ControlCall) {
    do throws(PeerFault) {
      let fields = try ProtoFields(request, "p2pd")
      func part(_ number: UInt32) throws(PeerFault) -> ProtoFields {
        try ProtoFields(fields.bytes(number) ?? [], "p2pd")
      }
      switch fields.number(1).flatMap(Kind.init(rawValue:)) {
      case .identify: call.answer(4, identity)
      case .connect: try connect(part(2), call)
      case .open: try open(part(3), call)
      case .handle: try handle(part(4), call)
      case .disconnect:
        let peer = try peer(part(7))
        while let link = host.directLink(to: peer) { link.close() }
        call.answer()
      case nil: call.refuse("no such request")
      }
    } catch {
      call.refuse(error.description)
    }
  }

  private func peer(_ fields: ProtoFields) throws(PeerFault) -> PeerID {
    try PeerID(bytes: fields.bytes(1) ?? [])
  }

  private var identity: [UInt8] {
    var out = ByteWriter()
    out.append(field: 1, host.id.bytes)
    for address in host.addresses { out.append(field: 2, address.bytes) }
    return out.array
  }

  private func connect(_ fields: ProtoFields, _ call: ControlCall) throws(PeerFault) {
    let peer = try peer(fields)
    if host.directLink(to: peer) != nil { return call.answer() }
    guard let place = fields.all(2).first, let address = try Multiaddr(bytes: place).naming(peer)
    else { throw .badAddress }
    host.dial(address) { [self] link, reason in
      guard let link else { return call.refuse(reason) }
      if link.identify != nil { return call.answer() }
      connecting[link.number] = { call.answer() }
    }
  }

  private func open(_ fields: ProtoFields, _ call: ControlCall) throws(PeerFault) {
    let peer = try peer(fields)
    guard let link = host.directLink(to: peer) else { return call.refuse("not connected") }
    let names = fields.all(2).map { String(decoding: $0, as: UTF8.self) }
    let socket = SocketEnd()
    let end = StreamEnd(socket) { stream in
      call.answer(3, Self.describe(stream))
      call.becomeStream(socket)
    }
    link.open(names, end) { call.refuse($0) }
  }

  private func handle(_ fields: ProtoFields, _ call: ControlCall) throws(PeerFault) {
    // A multiaddr of a Unix socket: its code, 400, in two bytes, then the path behind its length.
    var path = (fields.bytes(1) ?? []).dropFirst(2)
    var reader = MessageReader(limit: 200)
    guard let text = try reader.next(&path, "p2pd") else { throw .badAddress }
    let place = Endpoint.unix(path: String(decoding: text, as: UTF8.self))
    for name in fields.all(2) {
      host.serve(String(decoding: name, as: UTF8.self)) { [host] _ in
        let socket = SocketEnd()
        return StreamEnd(socket) { stream in
          guard (try? Connection.dial(place, on: host.loop, wire: nil, driver: socket)) != nil
          else { return stream.reset() }
          socket.send(MessageReader.frame(Self.describe(stream)))
        }
      }
    }
    call.answer()
  }

  private static func describe(_ stream: PeerStream) -> [UInt8] {
    var out = ByteWriter()
    out.append(field: 1, stream.link?.peer?.bytes ?? [])
    out.append(field: 2, (try? Multiaddr("/ip4/127.0.0.1"))?.bytes ?? [])
    out.append(field: 3, Array(stream.name.utf8))
    return out.array
  }
}

/// A connection to the control socket: requests, one after the other, until one of them opens a stream.
final class ControlCall: ConnectionDriver {
  private let door: ControlDoor
  private var reader = MessageReader(limit: 4 << 10)
  private var isClosed = false

  init(_ door: ControlDoor) { self.door = door }

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    var rest = [UInt8](bytes)[...]
    while let request = try? reader.next(&rest, "p2pd") { door.receive(request, from: self) }
  }

  /// `number`: of the field that `body` is in.
  func answer(_ number: UInt32 = 0, _ body: [UInt8] = []) {
    var out = ByteWriter()
    out.append(field: 1, 0)
    if number > 0 { out.append(field: number, body) }
    send(out.array)
  }

  func refuse(_ reason: String) {
    var inner = ByteWriter()
    inner.append(field: 1, Array(reason.utf8))
    var out = ByteWriter()
    out.append(field: 1, 1)
    out.append(field: 2, inner.array)
    send(out.array)
  }

  private func send(_ message: [UInt8]) {
    if isClosed { return }
    connection.output.append(MessageReader.frame(message))
    connection.markDirty()
  }

  /// The connection carries a stream from here on.
  func becomeStream(_ socket: SocketEnd) {
    if isClosed { return socket.receiveClosed("the caller is gone") }
    connection.replaceDriver(socket)
  }

  override func receiveClosed(_ reason: String) { isClosed = true }
}
