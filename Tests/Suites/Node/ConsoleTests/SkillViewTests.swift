import AdminMessages
import Base
import ChannelMessages
import Json
import SkillSearch
import Testing

@testable import Console

@Suite("The console's views of skills")
struct SkillViewTests {
  private func queue(_ skill: String, waiting: UInt64 = 0, _ figures: AdminQueueFigures?)
    -> AdminQueue
  {
    AdminQueue(name: "acme/\(skill)", waiting: waiting, figures: figures)
  }

  /// Returns the names of all pages.
  private func search(_ text: String, among names: [String]) throws -> [String] {
    var index = SkillSearch { $0 }
    for name in names { index.put(CatalogueItem(entry: CatalogueEntry(name: name))) }
    var found: [String] = []
    var token = ""
    repeat {
      let page = try CatalogueSearch(text, pageToken: token).page { query throws(Fault) in
        try index.search(query, by: .anyone)
      }
      found += page.hits.compactMap { $0.entry?.name }
      token = page.nextPageToken
    } while !token.isEmpty
    return found
  }

  @Test("A skill without workers is a problem only if it is called")
  func withoutWorkers() {
    let queues = [
      queue("idle", .init()), queue("called", waiting: 1, .init()),
      queue("expired", .init(recent: .init(finished: 1, unanswered: 1))),
      queue("misspelt", .init(unserved: true)), AdminQueue(dead: 1),
    ]
    let problems = queues.map { SkillCondition($0).problem }
    #expect(problems == [nil, "no worker", "no worker", "never served", "dead letters"])
  }

  @Test("A skill with open questions is not offline, and ranks above an idle one")
  func asking() {
    let parked = queue("refund", .init(asking: 17))
    #expect(SkillCondition(parked).problem == "no worker")
    var ranking = QueueRanking()
    ranking.offer(queue("called", waiting: 1, .init()))
    ranking.offer(parked)
    #expect(ranking.entries.map(\.name) == ["acme/refund", "acme/called"])
  }

  @Test("A merged page ends where the first node's page is cut")
  func mergedPages() {
    func page(_ names: String, next: String = "") -> AdminListQueuesResponse {
      AdminListQueuesResponse(
        queues: names.map { AdminQueue(name: "\($0)", waiting: 1) }, next: next)
    }
    let pages = [page("ac", next: "c"), page("bcz"), page("de", next: "e")]
    let merged = AdminListQueuesResponse(merging: pages, rows: 9)
    #expect(merged.queues.map { "\($0.name)\($0.waiting)" } == ["a1", "b1", "c2"])
    #expect(merged.next == "c")
    #expect(AdminListQueuesResponse(merging: pages, rows: 2) == page("ab", next: "b"))
    #expect(AdminListQueuesResponse(merging: [page("b"), page("a")], rows: 2) == page("ab"))
  }

  @Test("Many skills with one problem do not hide a skill with another")
  func reservedPlaces() {
    let many = (1...900).map { queue("s\($0)", waiting: UInt64($0), .init(longestWaitNs: 1)) }
    var ranking = QueueRanking()
    for skill in [queue("a", .init()), queue("z", .init(unserved: true))] + many + many {
      ranking.offer(skill)
    }
    let ranked = ranking.entries
    #expect(Set(ranked.map(\.name)).count == ranked.count)
    #expect(ranked.count == ConsoleLimits.queues)
    #expect(ranked.first?.name == "acme/s900")
    #expect(ranked.last?.name == "acme/z")
  }

  @Test(
    "Every kind of search has all of its pages",
    arguments: ["translate", " Transl ", "acme", "acme/", "tr*", "translate acme/*"])
  func pages(text: String) throws {
    let names = (10..<55).map { "acme/translate-\($0)" }
    #expect(try search(text, among: names + ["globex/review"]) == names)
  }

  @Test("A search that would ignore a term is refused", arguments: ["a* b*", "to=de to=fr"])
  func ambiguous(text: String) {
    #expect(throws: Fault.self) { try CatalogueSearch(text, pageToken: "") }
  }

  @Test("Results have an unlisted skill first, and no figures from a silent or an older node")
  func results() throws {
    let page = CataloguePage(hits: [CatalogueHit(entry: CatalogueEntry(name: "acme/a"))])
    let bytes = SkillDocuments.results(page, queues: ["acme/b": queue("b", nil)])
    let rows = try #require(JsonValue(parsing: bytes)?["skills"]).items
    #expect(rows.map { $0["name"]?.text } == ["acme/b", "acme/a"])
    #expect(rows[0]["queue"]?["recent"] ?? .null == .null)
    #expect(rows[1]["queue"] ?? .null == .null)
  }

  @Test("A schema keeps its digits, and one that is not JSON is shown as it is")
  func schemas() throws {
    let schemas = SkillSchemas(
      input: Array(#"{"const":123456789012345678901}"#.utf8), output: [0x7b, 0xff])
    let bytes = SkillDocuments.record(CatalogueEntry(), schemas: .success(schemas))
    let record = try #require(JsonValue(parsing: bytes))
    #expect(record["input_schema"]?.text == "{\n  \"const\": 123456789012345678901\n}")
    #expect(record["output_schema"]?.text == "{\u{fffd}")
  }

  @Test(
    "A skill's figures join those of its lanes, and have the main queue's pause",
    arguments: [true, false])
  func lanes(isPaused: Bool) {
    let worker = AdminQueueWorker(id: "1", name: "canary", version: "2; (x)", errors: 5)
    var figures = AdminQueueFigures(
      setAside: [worker], paused: isPaused, obstacles: [.init(kind: "no_slot")], failedJobs: 2,
      overloaded: 3)
    let main = AdminQueue(name: "acme/x", node: "n1", workers: 2, figures: figures)
    figures.paused.toggle()
    figures.obstacles.append(.init(kind: "late"))
    let total = [queue("x", figures), main].totalsBySkill[0]
    #expect(total.figures?.paused == isPaused)
    #expect(total.figures?.setAside.map(\.errors) == [10])
    #expect(total.figures?.obstacles.map(\.kind) == ["no_slot", "late"])
    #expect(total.figures?.failedJobs == 4)
    #expect(total.figures?.overloaded == 6)
    let page = String(decoding: SkillDocuments.queue(total).bytes, as: UTF8.self)
    #expect(page.contains("canary of version 2; (x)"))
    #expect(page.contains(#"--failed --worker-version '2; (x)'""#))
  }
}
