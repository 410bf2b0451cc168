/// Consecutive packets of one read that have the same destination, so that lane, connection and path are found once for all.
/// Each packet has `segment` bytes; the last one may be shorter.
struct PacketTrain: Sequence, IteratorProtocol {
  private(set) var bytes: UnsafeRawBufferPointer
  let segment: Int

  /// Takes the first packet from `input`, and the following packets with a short header and the same connection id.
  init(taking input: inout UnsafeRawBufferPointer, segment: Int) {
    var end = Swift.min(segment, input.count)
    if segment > ConnectionName.bytes, let first = Self.destination(in: input, at: 0) {
      while let next = Self.destination(in: input, at: end), next == first {
        end = Swift.min(end + segment, input.count)
      }
    }
    self.init(UnsafeRawBufferPointer(rebasing: input[..<end]), segment: segment)
    input = UnsafeRawBufferPointer(rebasing: input[end...])
  }

  init(_ bytes: UnsafeRawBufferPointer, segment: Int) {
    self.bytes = bytes
    self.segment = segment
  }

  /// The connection id of a train of short-header packets; nil for any other packet, which travels alone.
  var destination: ConnectionName? { Self.destination(in: bytes, at: 0) }

  mutating func next() -> UnsafeRawBufferPointer? {
    if bytes.isEmpty { return nil }
    let packet = UnsafeRawBufferPointer(rebasing: bytes.prefix(segment))
    bytes = UnsafeRawBufferPointer(rebasing: bytes[packet.count...])
    return packet
  }

  private static func destination(in bytes: UnsafeRawBufferPointer, at start: Int)
    -> ConnectionName?
  {
    guard bytes.count - start > ConnectionName.bytes, bytes[start] & 0x80 == 0 else { return nil }
    let id = bytes.baseAddress?.advanced(by: start + 1).assumingMemoryBound(to: UInt8.self)
    return ConnectionName(id, ConnectionName.bytes)
  }
}
