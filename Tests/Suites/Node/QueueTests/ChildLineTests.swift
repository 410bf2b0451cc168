import AgentBase
import ChannelMessages
import Testing

@testable import CallClient

@Suite("The cancellation of a call's children")
struct ChildLineTests {
  /// Returns the reported code, when each child's queue answers with one of these.
  private func reportedCode(after codes: [String]) -> String? {
    let line = ChildLine { skill, _, reply in reply(.failed(AgentError(.runtime, skill, ""))) }
    var reported: String?
    line.cancel(codes.map { SavedChild(skill: $0, key: "key") }, life: 1, at: 0) {
      reported = $0?.code
    }
    return reported
  }

  @Test("A refusal is reported, as the child may have started before its skill was closed")
  func refusal() {
    #expect(reportedCode(after: ["forbidden"]) == "forbidden")
  }

  @Test(
    "A refusal does not hide a failure that another attempt may overcome",
    arguments: [["forbidden", "unavailable"], ["unavailable", "forbidden"]])
  func refusalAndOutage(codes: [String]) {
    #expect(reportedCode(after: codes) == "unavailable")
  }
}
