import AdminMessages
import Base
import Codec
import Testing

@testable import Control

private let full = OutputFailure.lost("No space left on device")

/// A node that makes tenants, keys and tokens, and takes them back unless it is told not to.
private func node(takesBack: Bool = true) -> Shell {
  Shell { path, _ throws(Fault) in
    switch path.split(separator: "/").last {
    case "CreateTenant":
      return [
        AdminCreateTenantResponse(
          tenant: AdminTenant(tenant: "acme"), apiKey: "sk_live_x", keyID: "k1"
        ).encoded()
      ]
    case "CreateKey":
      return [AdminCreateKeyResponse(key: AdminKey(keyID: "k1"), apiKey: "sk_live_x").encoded()]
    case "CreateAdminToken": return [AdminCreateAdminTokenResponse(token: "adm_x").encoded()]
    default:
      if !takesBack { throw Fault(.unreachable, "gone") }
      return [[]]
    }
  }
}

@Suite("Output that does not arrive", .timeLimit(.minutes(10))) struct LostOutputTests {
  @Test(
    "a secret that could not be written is taken back, and the command fails",
    arguments: ["", " -o json", " -o jsonl", " -o wide", " -o name"], [full, .readerGone])
  func takenBack(_ form: String, _ failure: OutputFailure) {
    for (line, undo, said) in [
      ("tenant create acme", "DeleteTenant", "tenant acme was deleted again"),
      ("key create acme", "RevokeKey", "key k1 was revoked again"),
    ] {
      var shell = node()
      shell.terminal = RecordedTerminal(failure: failure)
      #expect(shell.run(line + form) == .failed)
      #expect(shell.link.asked.last?.path.hasSuffix(undo) == true)
      #expect(shell.terminal.error.contains(said), "\(shell.terminal.error)")
      #expect(shell.terminal.error.contains("output_lost"))
      #expect(!shell.terminal.error.contains("sk_live_x"))
    }
  }

  @Test("one that cannot be taken back is shown on stderr")
  func shownElsewhere() {
    var token = node()
    token.terminal = RecordedTerminal(failure: full)
    #expect(token.run("admin token") == .failed)
    #expect(token.terminal.error.contains("adm_x") && token.terminal.error.contains("No space"))
    var key = node(takesBack: false)
    key.terminal = RecordedTerminal(failure: full)
    #expect(key.run("key create acme") == .failed)
    #expect(key.terminal.error.contains("sk_live_x") && key.terminal.error.contains("gone"))
  }

  @Test(
    "-o name prints the name alone, and the secret on stderr; if that is closed, it is taken back")
  func names() {
    for (line, name) in [("tenant create acme", "acme"), ("key create acme", "k1")] {
      let shell = node()
      #expect(shell.run(line + " -o name") == .done)
      #expect(shell.terminal.output == name + "\n")
      #expect(shell.terminal.error.contains("sk_live_x"))
      var deaf = node()
      deaf.terminal = RecordedTerminal(takesErrors: false)
      #expect(deaf.run(line + " -o name") == .failed)
      #expect(deaf.link.asked.count == 2)
    }
    let token = node()
    #expect(token.run("admin token -o name") == .done)
    #expect(token.terminal.output == "adm_x\n" && token.terminal.error == "")
  }

  @Test(
    "every command fails when its output is lost, and none when its reader has enough",
    arguments: [
      "--help", "--version", "version", "errors ls", "errors lookup usage", "completion bash",
      "tenant ls", "node ls -o json", "tenant create --help",
    ])
  func every(_ line: String) {
    for (failure, code) in [(full, ExitCode.failed), (.readerGone, .done)] {
      var shell = Shell { _, _ in [[]] }
      shell.terminal = RecordedTerminal(failure: failure)
      #expect(shell.run(line) == code, "\(failure)")
      #expect(shell.terminal.error.contains("output_lost") == (code == .failed))
    }
  }

  @Test("node drain without a name names the node it would end, and asks")
  func drain() {
    let status = AdminNodeStatus(nodeName: "n1", dataDirectory: "/d")
    func shell(_ terminal: RecordedTerminal) -> Shell {
      var shell = Shell { path, _ in
        path.hasSuffix("GetStatus")
          ? [status.encoded()] : [AdminDrainNodeResponse(pid: 4).encoded()]
      }
      shell.terminal = terminal
      return shell
    }
    let script = shell(RecordedTerminal())
    #expect(script.run("node drain") == .refused)
    #expect(script.terminal.error.contains("n1 (data /d"))
    #expect(script.terminal.error.contains("--yes"))
    let no = shell(RecordedTerminal(terminal: true, input: ["y"]))
    #expect(no.run("node drain") == .refused)
    #expect(!no.link.asked.contains { $0.path.hasSuffix("DrainNode") })
    let yes = shell(RecordedTerminal(terminal: true, input: ["n1"]))
    #expect(yes.run("node drain") == .done)
    #expect(yes.link.asked.last?.path.hasSuffix("DrainNode") == true)
  }
}
