import Base
import Settings
import Testing

@testable import Control

@Suite("The advice under an error")
struct RemedyTests {
  @Test(
    "The advice follows the command and the reason",
    arguments: [
      (
        "issuer add acme https://id.example --audience relay --claim sub=a",
        Fault(.forbidden, "refused", reason: .issuerNotAllowed), "--issuer-allow"
      ),
      ("tenant suspend acme", Fault(.forbidden, "refused", reason: .adminAccess), "admin token"),
      ("tenant ls", Fault(.unreachable, "refused", reason: .untrustedCertificate), "--ca FILE"),
      ("channel grant acme/a/b globex", Fault(.notFound, "missing"), "posthouse tenant ls"),
      ("queue show acme/echo", Fault(.notFound, "missing"), "posthouse queue ls"),
      ("key create acme", Fault(.badRequest, "wrong"), "posthouse key create --help"),
      ("key create acme", Fault(.tenantSuspended), "posthouse tenant resume"),
    ])
  func fits(line: String, fault: Fault, advice: String) {
    let shell = Shell { _, _ throws(Fault) in throw fault }
    #expect(shell.run(line) == ExitCode(fault.code))
    #expect(shell.terminal.error.contains(advice), "\(shell.terminal.error)")
  }

  @Test("No command gives an operator the advice for an agent or an HTTP client")
  func forOperators() {
    for command in ControlProgram.commands {
      for code in FaultCode.allCases {
        let text = Remedy.text(for: Fault(code, "failed"), command: command.form.path) ?? ""
        let foreign = ["invite", "Bearer", "Retry-After", "openapi", "the operator"]
        #expect(!foreign.contains { text.contains($0) }, "\(command.form.name), \(code)")
      }
    }
  }

  @Test("Every listing command that is recommended exists", arguments: Set(Remedy.lists.values))
  func listings(line: String) throws {
    _ = try ControlProgram.syntax.parse(line.split(separator: " ").map(String.init))
  }
}
