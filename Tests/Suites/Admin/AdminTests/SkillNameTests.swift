import AdminMessages
import Base
import Codec
import Testing

@testable import Control

/// People write and read `acme/quote`. Nodes, JSON and `-o name` have `acme//quote` and `acme/skills/quote`.
struct SkillNameTests {
  /// A node that stores these channels.
  private func node(with names: [String]) -> Shell {
    Shell { path, bytes throws(Fault) in
      if path == AdminService.listChannels.path {
        let prefix = try request(bytes, as: AdminListChannelsRequest.self).prefix
        var page = AdminListChannelsResponse()
        page.channels = names.filter { $0.hasPrefix(prefix) }.map { AdminChannel(name: $0) }
        return [page.encoded()]
      }
      let name = try request(bytes, as: AdminChannelRequest.self).name
      guard ChannelName(stored: name) != nil else { throw Fault(.badChannelName) }
      guard names.contains(name) else { throw Fault(.notFound) }
      return [AdminChannel(name: name).encoded()]
    }
  }

  @Test(
    "A key's pattern may name a skill",
    arguments: [
      ("acme/quote", "acme/skills/quote", "acme/quote"),
      ("acme/skills/quote", "acme/skills/quote", "acme/quote"),
      ("acme/quote@far.example", "acme/skills/quote@far.example", "acme/quote@far.example"),
      ("acme/skills/*", "acme/skills/*", "acme/skills/*"), ("acme/*", "acme/*", "acme/*"),
      ("acme/team/quote", "acme/team/quote", "acme/team/quote"),
      ("acme/skills/a/b", "acme/skills/a/b", "acme/skills/a/b"),
    ])
  func patterns(typed: String, stored: String, shown: String) {
    let answer: FakeLink.Answer = { _, bytes throws(Fault) in
      var key = AdminKey()
      key.binding = try request(bytes, as: AdminCreateBoundKeyRequest.self).binding
      var made = AdminCreateKeyResponse()
      made.key = key
      return [made.encoded()]
    }
    let line = "key create acme --agent bob --publish \(typed) --read \(typed)"
    let table = Shell(answer)
    #expect(table.run(line) == .done)
    #expect(table.terminal.output.split(separator: "\n").count { $0.hasSuffix(" " + shown) } == 2)
    let json = Shell(answer)
    #expect(json.run(line + " -o jsonl") == .done)
    #expect(json.terminal.output.contains(#""publish":["\#(stored)"],"read":["\#(stored)"]"#))
  }

  @Test("A credential's key may be limited to a skill, also to one that it no longer serves")
  func credential() throws {
    let desk = try CredentialDesk()
    try desk.issue("create bob --serve a --publish acme/quote")
    #expect(desk.keys.last?.binding?.publish == ["acme/skills/quote"])
    try desk.issue("renew @cred --new-key --unserve a --read acme/a")
    #expect(desk.keys.last?.binding?.read == ["acme/skills/a"])
  }

  @Test(
    "The owner of a skill, and the damage in it, are those of its log",
    arguments: [
      ("acme/quote", "acme//quote"), ("acme//quote", "acme//quote"), ("acme", "acme"),
      ("acme/team/news", "acme/team/news"),
    ])
  func log(typed: String, asked: String) throws {
    let shell = Shell()
    shell.run("ring owner \(typed)")
    shell.run("channel verify \(typed)")
    try #require(shell.link.asked.count == 2)
    #expect(try request(shell.link.asked[0].request, as: AdminGetRingRequest.self).name == asked)
    #expect(
      try request(shell.link.asked[1].request, as: AdminVerifyChannelsRequest.self).name == asked)
  }

  @Test(
    "Tables name a log by its skill, and scripts get the stored name",
    arguments: ["channel ls", "channel show acme/quote", "channel show acme//quote"])
  func shown(_ line: String) {
    for (form, name) in [("table", "acme/quote"), ("name", "acme//quote"), ("json", "acme//quote")]
    {
      let shell = node(with: ["acme//quote"])
      #expect(shell.run("\(line) -o \(form)") == .done)
      #expect(shell.terminal.output.contains(name))
    }
  }

  @Test("A namespace goes before a skill of the same name, and an unknown name is not found")
  func namespace() {
    let shell = node(with: ["acme//team", "acme/team/news"])
    #expect(shell.run("channel show acme/team -o name") == .done)
    #expect(shell.terminal.output == "acme/team/news\n")
    #expect(shell.run("channel show acme/other") == .notFound)
  }
}
