import AdminMessages
import Base
import Codec
import Testing

@testable import Control

@Suite("A command asks a person before it goes below the intent, and warns a script")
struct IntentGuardTests {
  private static let intent = AdminRingIntent(replicas: 3, regions: ["ap", "eu", "us"])

  /// A cluster in which every change drains the first node. `typed` is nil for a script.
  private func shell(_ names: [String] = ["ap1", "eu1", "us1"], typed: String?) -> Shell {
    let nodes: [AdminRingNode] = names.map {
      AdminRingNode(name: $0, weight: 100, region: String($0.prefix(2)), state: "serving")
    }
    var plan = AdminRingPlan(version: 7, nodes: nodes, intent: Self.intent)
    plan.nodes[0].state = "draining"
    var shell = Shell { [plan] path, bytes throws(Fault) in
      switch path {
      case AdminService.getRing.path:
        return [AdminRing(nodes: nodes, intent: Self.intent).encoded()]
      case AdminService.createJoinToken.path:
        let asked: AdminCreateJoinTokenRequest = try request(bytes)
        let made = AdminJoinToken(token: "T", region: asked.region, regions: Self.intent.regions)
        return [made.encoded()]
      default: return [plan.encoded()]
      }
    }
    if let typed { shell.terminal = RecordedTerminal(terminal: true, input: [typed]) }
    return shell
  }

  private func hasChanged(_ shell: Shell) -> Bool {
    let questions = [AdminService.getRing, AdminService.planRing, AdminService.listNodes]
    return shell.link.asked.contains { !questions.map(\.path).contains($0.path) }
  }

  @Test(arguments: [
    ("node drain ap1", "ap1", "2 of 3 intended replicas"),
    ("node forget ap1", "ap1", "the intended region ap"),
    ("ring apply --version 7", "apply", "2 of 3 intended replicas"),
    ("cluster token --region ue", "ue", "the new region ue"),
  ])
  func terminal(line: String, word: String, effect: String) {
    let refusing: Shell = shell(typed: "no")
    #expect(refusing.run(line) == .refused && !hasChanged(refusing))
    #expect(refusing.terminal.error.contains(effect))
    let confirming: Shell = shell(typed: word)
    #expect(confirming.run(line) == .done && hasChanged(confirming))
    let decided: Shell = shell(typed: "no")
    #expect(decided.run(line + " --yes") == .done && decided.terminal.error.contains(effect))
  }

  @Test(arguments: [
    "node drain ap1", "node forget ap1 --yes", "ring apply --version 7",
    "cluster token --region ue",
  ])
  func script(line: String) {
    let plain: Shell = shell(typed: nil)
    #expect(plain.run(line) == .done && plain.terminal.error.hasPrefix("warning: "))
    let json: Shell = shell(typed: nil)
    #expect(json.run(line + " -o json") == .done && json.terminal.error.hasPrefix("{\"warning\":"))
  }

  @Test(arguments: ["node drain ap1", "ring apply --version 7", "cluster token --region eu"])
  func withinIntent(line: String) {
    let shell: Shell = self.shell(["ap1", "ap2", "eu1", "us1"], typed: "no")
    #expect(shell.run(line) == .done && shell.terminal.error.isEmpty)
  }

  @Test("A token without a region demands one, but a script can run its line as before")
  func printedCommand() {
    let cases: [(String?, String)] = [("", "join T --region REGION"), (nil, "join T\n")]
    for (typed, line) in cases {
      let shell: Shell = self.shell(typed: typed)
      shell.run("cluster token")
      #expect(shell.terminal.output.contains(line) && shell.terminal.output.contains("ap, eu, us"))
    }
  }
}
