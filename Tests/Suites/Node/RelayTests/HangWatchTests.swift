import Testing

@testable import Relay

@Suite("A disk that hangs", .timeLimit(.minutes(1))) struct HangWatchTests {
  private func isHung(after commits: [UInt64?]) -> Bool {
    var watch = HangWatch()
    for commit in commits { watch.receive(commit: commit) }
    return watch.isHung
  }

  @Test("is one commit that lasts ten seconds, and neither an idle nor a busy disk")
  func looks() {
    let stuck = [UInt64?](repeating: 5, count: 11)
    #expect(isHung(after: stuck))
    #expect(!isHung(after: Array(stuck.dropLast())))
    #expect(!isHung(after: stuck + [6]) && !isHung(after: stuck + [nil]))
    #expect(!isHung(after: Array(repeating: nil, count: 20)))
    #expect(!isHung(after: (0..<20).map { $0 }))
  }
}
