import P2P
import RegistryMessages
import Testing

@testable import Sidecar

@Suite("Agents of the hash table", .timeLimit(.minutes(1)))
struct SkillTableTests {
  /// The CID is what AgentAnycast's daemon makes of the same skill.
  @Test("A skill has AgentAnycast's key")
  func key() {
    #expect(
      KadKey.cid(SkillTable.key(of: "echo"))
        == "bafkreicozq6bc3cq3mmhgecqyaafwwc3f2dgo5v4kzuanqvb4mf7x64i74")
  }

  /// One search, with timers that end when the test says so.
  private final class Scene {
    var near: [String] = []
    var timers: [(seconds: Int64, end: () -> Void)] = []
    var told: [String]?
    var isOver = false

    func search(hasTable: Bool = true) -> SkillSearch {
      SkillSearch(hasTable: hasTable) { [unowned self] in
        near.map { AnycastSkillRegistration(peerID: $0) }
      } wait: { [unowned self] in
        timers.append(($0, $1))
      } _: { [unowned self] in
        told = $0?.map(\.peerID)
        isOver = true
      }
    }
  }

  @Test("Whoever is known is told when the hash table takes long")
  func patience() throws {
    let scene = Scene()
    let search = scene.search()
    search.receiveRegistries([])
    #expect(!scene.isOver)
    scene.near = ["a"]
    search.goOn()
    #expect(!scene.isOver)
    try #require(scene.timers.map(\.seconds) == [15, 2])
    scene.near = ["a", "b"]
    scene.timers[1].end()
    #expect(scene.told == ["a", "b"])
  }

  @Test("Without a registry's word and without agents, a search fails; else it tells who is there")
  func ends() {
    let scene = Scene()
    let search = scene.search()
    search.receiveTableEnd()
    #expect(!scene.isOver)
    search.receiveRegistries(nil)
    #expect(scene.isOver && scene.told == nil)
    let other = Scene()
    other.near = ["a"]
    other.search(hasTable: false).receiveRegistries(nil)
    #expect(other.told == ["a"])
  }
}
