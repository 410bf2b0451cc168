internal import Loop

/// Packets for one address that leave by one system call. All but the last must be equally long.
struct DatagramBatch {
  private let endpoint: QuicEndpoint
  private let output: UnsafeMutableBufferPointer<UInt8>
  private let largest: Int
  private var used = 0
  private var segment = 0
  private var path: DatagramPath

  init(_ endpoint: QuicEndpoint, _ largest: Int, over path: DatagramPath) {
    self.path = path
    self.endpoint = endpoint
    self.largest = largest
    output = endpoint.output
  }

  /// Room for the next packet.
  var free: UnsafeMutableBufferPointer<UInt8> {
    UnsafeMutableBufferPointer(rebasing: output[used..<used + largest])
  }

  /// Takes the packet that stands at the beginning of `free`. `newPath`: nil when the packet goes the way of the last one.
  mutating func add(_ count: Int, over newPath: DatagramPath?) {
    if segment != 0, count > segment || newPath != nil {
      // Longer than the packets before it, or for another address: they leave first.
      let start = used
      send()
      UnsafeMutableRawBufferPointer(output).copyMemory(
        from: UnsafeRawBufferPointer(UnsafeBufferPointer(rebasing: output[start..<start + count])))
    }
    if let newPath { path = newPath }
    if segment == 0 { segment = count }
    used += count
    if count < segment || used + largest > output.count { send() }
  }

  mutating func send() {
    if used > 0 {
      endpoint.sendPackets(
        UnsafeRawBufferPointer(UnsafeBufferPointer(rebasing: output[..<used])), segment: segment,
        over: path)
    }
    used = 0
    segment = 0
  }
}
