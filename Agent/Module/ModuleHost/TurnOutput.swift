/// Gathers the records that the host gets at the end of a turn. SAFETY: one thread at a time enters the module.
package final class TurnOutput: @unchecked Sendable {
  package static let shared = TurnOutput()

  private static let headBytes: Int = 12
  private static let recordHeadBytes: Int = 9
  private static let firstBytes: Int = 64 << 10
  /// A buffer that has grown beyond this size is released at the next turn.
  private static let mostIdleBytes: Int = 16 << 20

  private var buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: firstBytes, alignment: 8)
  private var count: Int = headBytes

  /// Drops the output of the last turn.
  package func begin() {
    count = Self.headBytes
    if buffer.count > Self.mostIdleBytes { resize(to: Self.firstBytes) }
  }

  package func add(_ kind: OutputKind, id: UInt32, _ body: [UInt8] = []) {
    body.withUnsafeBufferPointer { add(kind, id: id, UnsafeRawBufferPointer($0)) }
  }

  package func add(_ kind: OutputKind, id: UInt32, _ body: UnsafeRawBufferPointer) {
    let start: Int = count + Self.recordHeadBytes
    let end: Int = start + body.count
    if end > buffer.count { resize(to: end + end / 2) }
    buffer[count] = kind.rawValue
    buffer.storeBytes(of: id, toByteOffset: count + 1, as: UInt32.self)
    buffer.storeBytes(of: UInt32(body.count), toByteOffset: count + 5, as: UInt32.self)
    UnsafeMutableRawBufferPointer(rebasing: buffer[start..<end]).copyMemory(from: body)
    count = end
  }

  /// Writes the head, and returns the output's address. `wakeTime` is in milliseconds of the host's monotonic clock.
  package func finish(wakeTime: Double) -> UnsafeRawPointer? {
    buffer.storeBytes(of: UInt32(count - Self.headBytes), as: UInt32.self)
    buffer.storeBytes(of: wakeTime, toByteOffset: 4, as: Double.self)
    return UnsafeRawPointer(buffer.baseAddress)
  }

  private func resize(to bytes: Int) {
    let next = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes, alignment: 8)
    next.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[..<count]))
    exchange(&buffer, with: next).deallocate()
  }
}
