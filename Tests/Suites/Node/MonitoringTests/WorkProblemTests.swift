import Monitoring
import Testing

@testable import Engine

@Suite("Problems of skills and channels")
struct WorkProblemTests {
  @Test("A line names the greatest problems and counts the others")
  func summary() {
    var problems = WorkProblems()
    for count: UInt64 in [3, 8, 1, 2, 9, 4, 7, 6, 5] {
      problems.add(WorkProblem(deadLetters: count, of: "a/s\(count)"))
    }
    let lines = problems.summaries
    let text =
      "a/s9 has 9 dead letters; a/s8 has 8 dead letters; a/s7 has 7 dead letters; and 6 more"
    #expect(lines.map(\.text) == [text])
    #expect(lines[0].advice.hasSuffix("posthouse queue show a/s9"))
  }

  @Test(
    "Only a plain name becomes part of a command",
    arguments: [
      ("a/b/c-1", "a/b/c-1"), ("a/b/$(x)", "NAME"), ("a/b/c\nd", "NAME"), ("-a/b/c", "NAME"),
    ])
  func names(name: String, word: String) {
    let problem = WorkProblem(StuckChannel(name: name, cause: .commit(epoch: 2, sequence: 7)))
    #expect(problem.advice.hasSuffix("posthouse channel repair \(word) 2 7"))
    #expect(!problem.text.contains { "$\n".contains($0) })
  }
}
