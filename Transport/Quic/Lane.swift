/// One of the endpoints that share a socket. The first byte of a connection id, modulo `count`, is the endpoint's `index`.
struct Lane {
  static let most = 256

  var index = 0
  var count = 1

  /// Turns a random byte into a first byte that leads to this lane.
  func mark(_ random: UInt8) -> UInt8 { UInt8(Int(random) % (Lane.most / count) * count + index) }

  /// Returns the lane of a packet's destination connection id (RFC 8999 section 5). A client's first id is random.
  func index(of packet: UnsafeRawBufferPointer) -> Int {
    guard packet.count > 6 else { return index }
    return Int(packet[packet[0] & 0x80 == 0 ? 1 : 6]) % count
  }
}
