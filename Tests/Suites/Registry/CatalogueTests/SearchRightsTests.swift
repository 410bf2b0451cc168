import Base
import ChannelMessages
import Seeded
import SkillSearch
import Testing

@Suite struct SearchRightsTests {
  private var skills = SearchFixture()

  @Test(
    "Search and lookup show exactly the skills that the viewer may call",
    arguments: [
      (Viewer(tenant: "acme"), ["acme/own", "b/all", "b/named", "c/all@far"]),
      (Viewer(tenant: "acme", agent: "bad"), ["acme/own", "b/all", "b/named"]),
      (Viewer(tenant: "b"), ["b/all", "b/named", "b/own", "acme/namesake@far"]),
      (Viewer(tenant: "acme", reach: .init(tenants: ["b", "c"])), ["b/all", "b/named"]),
      (Viewer(tenant: "acme", reach: .init(names: ["b/own", "c/all@far"])), ["c/all@far"]),
      (Viewer(tenant: "acme", reach: .init()), []),
      (Viewer.anyone, ["acme/own", "b/all", "b/named", "b/own"]),
    ])
  mutating func visible(viewer: Viewer, names: [String]) throws {
    let callers = [
      "acme/own": [], "b/own": [], "b/all": ["*"], "b/named": ["acme"], "acme/namesake@far": ["b"],
    ]
    for (name, callers) in callers { skills.put(name, callers: callers) }
    skills.put("c/all@far", callers: ["*"], denied: ["b", "acme/bad"])
    #expect(try skills.find(by: viewer) == names)
    for name in callers.keys + ["c/all@far"] {
      if names.contains(name) {
        #expect(try skills.index.entry(name, for: viewer).name == name)
        continue
      }
      let absent = #expect(throws: Fault.self) {
        try SearchFixture().index.entry(name, for: viewer)
      }
      let hidden = #expect(throws: Fault.self) { try skills.index.entry(name, for: viewer) }
      #expect(hidden == absent)
    }
  }

  @Test("Only the own tenant is shown the callers")
  mutating func callers() throws {
    for name in ["acme/x", "acme/x@far", "b/x"] { skills.put(name, callers: ["acme", "c"]) }
    #expect(
      try skills.pages(CatalogueQuery())[0].hits.map(\.entry?.callers) == [["acme", "c"], [], []])
  }

  @Test("Another viewer's page token shows nothing of that viewer")
  mutating func borrowedToken() throws {
    for name in ["acme/x", "acme/y"] { skills.put(name) }
    let token = try skills.pages(CatalogueQuery(limit: 1))[0].nextPageToken
    #expect(try skills.find(CatalogueQuery(pageToken: token), by: Viewer(tenant: "b")) == [])
  }

  @Test(
    "After random changes, scores and page tokens equal those of a new index of the visible skills",
    arguments: UInt64(1)...3)
  mutating func hiddenSkills(seed: UInt64) throws {
    var random = SimRandom(seed: seed)
    let names = ["acme", "b", "c"].flatMap { tenant in (0..<8).map { "\(tenant)/s\($0)" } }
    for _ in 0..<200 {
      skills.put(
        random.pick(names), random.pick(["rain", "snow rain rain", "snow and hail"]),
        tags: random.pick([[:], ["k": "v"]]), callers: random.pick([[], ["*"], ["acme"], ["c"]]))
      if random.oneIn(3) { skills.index.remove(random.pick(names)) }
    }
    var visible = SearchFixture()
    for name in names {
      guard let item = skills.index.item(name), let callers = item.entry?.callers else { continue }
      if name.hasPrefix("acme") || [["*"], ["acme"]].contains(callers) { visible.index.put(item) }
    }
    #expect(visible.index.count < skills.index.count)
    for query in [
      CatalogueQuery(words: "rain hail", limit: 2), CatalogueQuery(tags: ["k": "v"], limit: 2),
    ] {
      #expect(try skills.pages(query) == visible.pages(query))
    }
    // The last removal traps if a posting is left.
    for name in names { skills.index.remove(name) }
  }

  @Test("A change of workers shows in results")
  mutating func regions() throws {
    skills.put("acme/x", "rain")
    var item = try #require(skills.index.item("acme/x"))
    item.entry?.regions = [RegionWorkers(region: "eu", workers: 2)]
    skills.index.put(item)
    #expect(try skills.pages(CatalogueQuery(words: "rain"))[0].hits.map(\.entry) == [item.entry])
  }
}
