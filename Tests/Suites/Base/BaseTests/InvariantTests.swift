import Base
import Testing

@Suite("An invariant", .timeLimit(.minutes(1)))
struct InvariantTests {
  @Test("traps with its text, also in optimised code")
  func text() async {
    let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
      var writer = ByteWriter()
      writer.truncate(to: 1)
    }
    let printed = String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
    #expect(printed.contains("invariant violated: truncated past the end"))
  }
}
