import AdminMessages
import Base
import Codec
import Testing

@testable import Control

/// A lane ends at once with 2 calls. The main queue works on, and then ends in this way.
private func node(ending end: Result<UInt64, Fault>) -> Shell {
  Shell { _, bytes throws(Fault) in
    let asked = try request(bytes, as: AdminChangeQueueRequest.self)
    if asked.running.map(\.ticket) == [7] {
      return [AdminChangeQueueResponse(calls: try end.get()).encoded()]
    }
    let running = AdminRunningChange(
      ticket: 7, change: asked.change, dryRun: asked.dryRun, started: true, matched: 5, visited: 10,
      total: 90)
    return [AdminChangeQueueResponse(calls: 2, running: [running]).encoded()]
  }
}

/// With other tests, this suite proves the following. The limit of skills holds across nodes; a long purge outlasts Ctrl-C
/// and explains a failover.
@Suite("Long changes of a queue") struct LongChangeTests {
  @Test("The command shows progress, and adds up the queues") func progress() {
    let shell = node(ending: .success(40))
    #expect(shell.run("queue purge a/b --waiting --yes") == .done)
    #expect(shell.terminal.output.contains("Purged: 42"))
    #expect(shell.terminal.error.contains("purge: 10 of 90 calls checked, 5 selected"))
    #expect(shell.terminal.error.contains("even if you interrupt"))
  }

  @Test("Progress does not mix with JSON") func json() {
    let shell = node(ending: .success(40))
    #expect(shell.run("queue purge a/b --dry-run -o jsonl") == .done)
    #expect(shell.terminal.output.contains(#""calls":42"#) && shell.terminal.error.isEmpty)
  }

  @Test(
    "An interrupted change is explained, and never sent again",
    arguments: [FaultCode.unavailable, .unreachable, .deadlineExceeded, .badRequest])
  func interrupted(code: FaultCode) throws {
    let shell = node(ending: .failure(Fault(code)))
    #expect(shell.run("queue retry a/b --failed") != .done)
    #expect(shell.terminal.error.contains("may be partly done"))
    let sent = try shell.link.asked.map {
      try request($0.request, as: AdminChangeQueueRequest.self).change
    }
    #expect(sent.filter { $0 != "follow" } == ["retry_selected"])
  }
}
