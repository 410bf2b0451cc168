import Testing

@testable import Checks
@testable import Control

@Suite("check --wait returns when the cluster has recovered")
struct CheckWaitTests {
  private func lines(_ check: String, _ grade: Finding.Grade) -> [CheckLine] {
    CheckLine.lines([Finding(check: check, grade: grade, text: "")], Health())
  }

  @Test("A bad line and lagging replicas prolong the wait, and mixed versions do not")
  func awaitedLines() {
    var wait: CheckWait = CheckWait()
    #expect(wait.receive(lines("certificates", .bad)) == ["certificates"])
    #expect(wait.receive(lines("copies", .warning)) == ["copies"])
    #expect(wait.receive(lines("versions", .warning)).isEmpty)
  }

  @Test("Only three good answers in a row end the wait")
  func relapse() {
    var wait: CheckWait = CheckWait()
    for grade: Finding.Grade in [.ok, .ok, .warning, .ok, .ok, .ok] {
      #expect(!wait.isOver)
      _ = wait.receive(lines("slots", grade))
    }
    #expect(wait.isOver)
  }
}
