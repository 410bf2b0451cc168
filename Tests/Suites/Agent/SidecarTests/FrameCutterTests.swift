import Base
import Testing

@testable import Sidecar

@Suite("Frames between daemons", .timeLimit(.minutes(1)))
struct FrameCutterTests {
  @Test("Frames come out whole, however the stream is cut", arguments: [1, 3, 4, 5, 7, 64])
  func cuts(_ size: Int) throws {
    let frames = [[], [1], Array(repeating: 7, count: 20), [2, 3]] as [[UInt8]]
    let stream = frames.flatMap { FrameCutter.frame($0) }
    var cutter = FrameCutter(limit: 20)
    var found: [[UInt8]] = []
    for start in stride(from: 0, to: stream.count, by: size) {
      cutter.add(Array(stream[start..<min(start + size, stream.count)]))
      while let frame = try cutter.next() { found.append(frame) }
    }
    #expect(found == frames)
    #expect(cutter.bufferedBytes == 0)
  }

  @Test("A frame over the limit is refused by its length, before it has come")
  func tooLong() {
    var cutter = FrameCutter(limit: 20)
    cutter.add([0, 0, 0, 21])
    #expect(throws: FrameCutter.TooLong.self) { try cutter.next() }
  }
}
