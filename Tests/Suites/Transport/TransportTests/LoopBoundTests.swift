internal import Loop
import Testing

@Suite("State that is bound to a loop", .timeLimit(.minutes(10))) struct LoopBoundTests {
  private final class Host: @unchecked Sendable {
    @LoopBound var numbers: [Int]
    init(on loop: EventLoop) { _numbers = LoopBound(Array(0..<100), on: loop) }
    var place: Int { numbers.withUnsafeBytes { Int(bitPattern: $0.baseAddress) } }
  }

  @Test("It is made on any thread, and its loop changes it in place") func inPlace() throws {
    let loop = try EventLoop.start(index: 0)
    defer { loop.stop() }
    let host = Host(on: loop)
    let before = try #require(loop.call { host.place })
    _ = loop.call { host.numbers[0] = 7 }
    #expect(loop.call { [host.numbers[0], host.place] } == [7, before])
  }

  @Test("An access from another loop traps, and names the state", arguments: [false, true])
  func trap(isUsedBefore: Bool) async throws {
    let result = try await #require(
      processExitsWith: .failure, observing: [\.standardErrorContent]
    ) { [isUsedBefore = isUsedBefore as Bool] in
      let loop = try EventLoop.start(index: 3)
      let count = LoopBound(0, on: loop)
      if isUsedBefore { _ = loop.call { count.value += 1 } }
      _ = try EventLoop.start(index: 4).call { count.value }
    }
    let text = String(decoding: result.standardErrorContent, as: UTF8.self)
    #expect(text.contains("Int belongs to loop 3, and is used on another thread"))
  }
}
