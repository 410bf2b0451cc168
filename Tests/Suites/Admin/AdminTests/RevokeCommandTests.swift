import AdminMessages
import Base
import Codec
import Testing
import Trust
import TrustMessages

@testable import Control

@Suite("Commands that revoke") struct RevokeCommandTests {
  private static let bytes: [UInt8] = (0..<48).map { UInt8($0 * 5) }
  private static let secret: String = Text.base32(bytes)
  private static let id: String = Text.base32(Array(bytes.prefix(16)))
  private static let card: String = ClusterSigner(secrets: [[1]]).sign(
    TrustCard(name: "away", urls: ["https://a"]), at: 1)

  private func showsSecret(_ shell: Shell) -> Bool {
    let sent = shell.link.asked.map { String(decoding: $0.request, as: UTF8.self) }
    let part = String(Self.secret.dropFirst(30).prefix(10))
    return (sent + [shell.terminal.output, shell.terminal.error]).contains { $0.contains(part) }
  }

  @Test(
    "A pasted key is revoked by its id",
    arguments: [
      id, "sk_live_\(secret)", secret,
      "\"sk_live_\(secret.prefix(50))\r\n \(secret.dropFirst(50))\"",
    ])
  func pasted(text: String) throws {
    var shell = Shell { _, _ in [[]] }
    shell.terminal = RecordedTerminal(terminal: true, input: [Self.id])
    #expect(shell.run(["key", "revoke", text]) == .done)
    let asked = try #require(shell.link.asked.first { $0.path == AdminService.revokeKey.path })
    #expect(try AdminRevokeKeyRequest(decoding: asked.request).keyID == Self.id)
    #expect(!showsSecret(shell))
  }

  @Test(
    "A damaged key is neither shown nor sent",
    arguments: [
      "sk_live_\(secret.dropLast(3))", "KEY=sk_live_\(secret)", "Bearer sk_live_\(secret)",
    ])
  func damaged(text: String) {
    let shell = Shell { _, _ in [[]] }
    #expect(shell.run(["key", "revoke", text, "--yes"]) == .notFound)
    #expect(shell.link.asked.isEmpty && !showsSecret(shell))
  }

  @Test(
    "Each names what has not confirmed, and exits with 0",
    arguments: [
      "key revoke \(id) --yes", "tenant suspend acme", "tenant delete acme --yes",
      "channel revoke acme/a/b globex", "channel delete acme/a/b --yes",
      "issuer rm acme https://id",
      "federation unexport acme/x away", "federation export acme/x away --caller globex",
      "federation revoke globex@away", "federation rm away --yes",
      "federation add \(card) --replace",
    ])
  func unconfirmed(line: String) {
    let shell = Shell { path, _ in
      switch path {
      case AdminService.awaitRevocations.path:
        [TrustSpread(unconfirmed: ["n2", "@away"]).encoded()]
      case AdminService.setGuest.path: [TrustGuests(guests: [TrustGuest()]).encoded()]
      default: [[]]
      }
    }
    #expect(shell.run(line) == .done)
    #expect(shell.terminal.error.contains("Not confirmed by n2, @away"))
  }
}
