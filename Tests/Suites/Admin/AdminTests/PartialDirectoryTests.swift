import AdminMessages
import Base
import Codec
import Testing

@testable import Control

@Suite("The directory of a cluster's stopped node says that its answers are partial")
struct PartialDirectoryTests {
  /// A directory without tenants.
  private func directory(others: [String]) -> Shell {
    let shell = Shell { path, _ throws(Fault) in
      if path == AdminService.getStatus.path {
        return [AdminNodeStatus(unaskedNodes: others).encoded()]
      }
      if path == AdminService.listTenants.path { return [AdminListTenantsResponse().encoded()] }
      throw Fault(.notFound, "no tenant of that name")
    }
    shell.link.isOffline = true
    return shell
  }

  @Test("It does not deny what another node may have") func notFound() {
    let shell = directory(others: ["n2", "n3"])
    #expect(shell.run("tenant show acme") == .unreachable)
    #expect(shell.terminal.error.contains("start the node, or ask n2 or n3"))
  }

  @Test("A list names the nodes whose part it lacks") func list() {
    let shell = directory(others: ["n2"])
    #expect(shell.run("tenant ls -o json") == .done)
    #expect(shell.terminal.error.hasPrefix(#"{"missing":[{"node":"n2","#))
  }

  @Test("A node without others has the whole answer") func alone() {
    #expect(directory(others: []).run("tenant show acme") == .notFound)
    let shell = directory(others: [])
    #expect(shell.run("tenant ls -o json") == .done && shell.terminal.error.isEmpty)
  }
}
