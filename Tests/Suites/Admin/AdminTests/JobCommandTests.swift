import AdminMessages
import Base
import Codec
import Testing

@testable import Control

private let id = String(repeating: "ab", count: 16)

/// A node that finds two calls for every request.
private func node(isOlder: Bool = false) -> Shell {
  Shell { _, bytes throws(Fault) in
    let change = try request(bytes, as: AdminChangeQueueRequest.self).change
    if isOlder, !["retry", "purge_dead", "purge_waiting"].contains(change) {
      throw Fault(.badRequest, "no change \(change)")
    }
    return [AdminChangeQueueResponse(calls: 2).encoded()]
  }
}

extension Shell {
  fileprivate func changes() throws -> [AdminChangeQueueRequest] {
    try link.asked.map { try request($0.request) }
  }
}

@Suite struct JobCommandTests {
  @Test("Each filter reaches the node, and a dry run needs no confirmation") func filters() throws {
    let shell = node()
    let times = "--since 1970-01-02 --until 1970-01-03T00:00:00Z"
    let others = "--state expired,dead --caller acme@peer/a/b --worker-version 2"
    #expect(shell.run("queue purge a/b --dry-run \(times) \(others)") == .done)
    let selection = AdminJobSelection(
      states: ["dead", "expired"], sinceUnixNs: 86_400_000_000_000,
      untilUnixNs: 172_800_000_000_000,
      tenant: "acme@peer", agent: "a/b", workerVersion: "2")
    let wanted = AdminChangeQueueRequest(
      name: "a/b", change: "purge_selected", selection: selection, dryRun: true,
      acceptsRunning: true)
    #expect(try shell.changes() == [wanted])
    #expect(shell.run("queue purge a/b \(others)") == .refused)
  }

  @Test(
    "An empty or mistyped filter is an error",
    arguments: [
      "--state=", "--state dead,", "--state Dead", "--state running", "--since=", "--until=",
      "--since 10",
      "--since 1m --until 2m", "--caller=", "--caller acme/", "--caller /a", "--caller *",
      "--caller acme@",
      "--worker-version=", "--failed --state dead", "--failed --waiting", "abc",
    ])
  func badFilter(words: String) {
    let shell = node()
    #expect(shell.run("queue purge a/b --yes \(words)") == .usage)
    #expect(shell.link.asked.isEmpty)
  }

  @Test("The start of the epoch is a bound too") func epoch() throws {
    let shell = node()
    shell.run("queue purge a/b --yes --until 1970-01-01")
    #expect(try shell.changes().first?.selection?.untilUnixNs == 1)
  }

  @Test(
    "An older node does what it knows",
    arguments: ["retry a/b", "retry a/b \(id)", "purge a/b -y", "purge a/b \(id) --waiting -y"])
  func released(words: String) { #expect(node(isOlder: true).run("queue \(words)") == .done) }

  @Test(
    "An older node never makes a broader change",
    arguments: [
      "retry a/b --dry-run", "retry a/b \(id) --dry-run", "retry a/b \(id) --since 1m",
      "retry a/b --failed",
      "purge a/b --waiting --caller acme -y", "pause a/b", "resume a/b",
    ])
  func upgrade(words: String) {
    let shell = node(isOlder: true)
    #expect(shell.run("queue \(words)") == .failed)
    #expect(shell.terminal.error.contains("upgrade"))
  }

  @Test("Lanes alone do not resume a queue") func olderMainQueue() {
    let answer = AdminChangeQueueResponse(missing: [
      AdminMissingNode(name: "n2", code: "bad_request")
    ])
    let shell = Shell { _, _ in [answer.encoded()] }
    #expect(shell.run("queue resume a/b") == .failed)
    #expect(shell.terminal.error.contains("upgrade"))
  }

  @Test("A retry by id accepts every failed state") func byID() throws {
    let shell = node()
    shell.run("queue retry a/b \(id)")
    #expect(
      try shell.changes().map(\.selection?.states) == [
        ["dead", "errored", "refused", "expired", "aborted"]
      ])
  }

  @Test("A retry without a state counts the failed jobs that it leaves") func hint() throws {
    let shell = node()
    shell.run("queue retry a/b --caller acme")
    #expect(shell.terminal.output.contains("Add --failed to include 2 other failed jobs"))
    #expect(try shell.changes().map(\.dryRun) == [false, true])
    #expect(try shell.changes().map(\.selection?.tenant) == ["acme", "acme"])
  }

  @Test(
    "A time is a duration ago, a date, or a time with its zone",
    arguments: [
      ("10m", 3_000_000), ("2000-02-29", 951_782_400_000),
      ("2000-02-29t00:00:01.25z", 951_782_401_250),
      ("2000-02-29 01:30:00+01:30", 951_782_400_000),
      ("2000-02-28T23:00:00-01:00", 951_782_400_000),
      ("2001-02-29", nil), ("2000-00-00", nil), ("9999-01-01", nil), ("2000-02-29T00:00:00", nil),
      ("2000-02-29T24:00:00Z", nil), ("2000-02-29T00:00:00.Z", nil), ("-10m", nil),
      ("1800000000", nil),
    ] as [(String, Int64?)])
  func times(text: String, milliseconds: Int64?) {
    let time = TimeArgument.unixNanoseconds(text, at: .zero + .seconds(3_600))
    #expect(time == milliseconds.map { $0 * 1_000_000 })
  }

  @Test(
    "A user's text stays one word in a shell",
    arguments: [
      ("1.2", "1.2"), ("", "''"), ("$(x)", "'$(x)'"), ("'\u{301};x", "''\\''\u{301};x'"),
      (#"a\"#, #"'a'\\''"#),
    ])
  func quoting(text: String, word: String) { #expect(Shown.shellWord(text) == word) }
}
