import Base
import ChannelMessages
import SkillSearch
import Testing

@testable import CatalogueApi
@testable import Token

@Suite struct CatalogueApiTests {
  private func principal(_ org: String) -> Principal {
    Principal(tenant: TenantID(1), org: org, key: RecordID(1))
  }

  @Test(
    "A key's patterns show the skills that they let it call, here and at a peer",
    arguments: [
      [], ["b/*"], ["b/skills/*"], ["b/team/*"], ["b/skills/x"], ["b/team/x"], ["b/skills/x/y"],
      ["b/*@far"], ["b/skills/*@far"], ["b/skills/x@far"], ["b/*@other", "acme/skills/x"],
    ])
  func patterns(publish: [String]) throws {
    let here = try KeyBinding(agent: "a", publish: publish, read: ["b/*"])
    let far = try KeyBinding(
      agent: "a", publish: here.publish.compactMap { $0.text(at: "far") }, read: ["b/*"])
    var skills = SearchFixture()
    var callable: Set<String> = []
    for queue in ["acme/x", "b/x", "b/xy", "bb/x"].compactMap({ QueueName($0) }) {
      for (name, binding) in [("\(queue)", here), ("\(queue)@far", far)] {
        skills.put(name, callers: ["*"])
        if binding.allows(.publish, queue.asChannel) { callable.insert(name) }
      }
    }
    #expect(try Set(skills.find(by: Viewer(principal("acme"), .channels, here))) == callable)
  }

  @Test("A guest, and a key without the scope `channels`, do not search")
  func refused() {
    #expect(throws: Fault.self) { try Viewer(principal("acme@far"), .channels, nil) }
    #expect(throws: Fault.self) { try Viewer(principal("acme"), .invites, nil) }
  }

  @Test("A tenant's flood is bounded, and another tenant waits for one search of it")
  func turns() throws {
    var turns = TenantTurns<Int>()
    let most = TenantTurns<Int>.mostWaiting
    for number in 1...most { try turns.add(number, of: "flood") }
    let fault = #expect(throws: Fault.self) { try turns.add(-1, of: "flood") }
    try turns.add(0, of: "calm")
    let order = Array(AnyIterator { turns.next() })
    #expect(fault?.code == .rateLimited && order == [1, 0] + Array(2...most))
  }

  @Test("The parameters of a URL make a query")
  func parameters() throws {
    let query = try CatalogueQuery(parameters: "q=a+%C3%BC&tag=k=v=w&tag=e%3D&limit=5")
    #expect(query == CatalogueQuery(words: "a ü", tags: ["k": "v=w", "e": ""], limit: 5))
    for text in ["tag=k", "tag=k=1&tag=k=2", "limit=0", "limit=-1", "q=%ff"] {
      #expect(throws: Fault.self, "\(text)") { try CatalogueQuery(parameters: text) }
    }
  }
}
