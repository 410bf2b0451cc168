import Base
import Monitoring
import Testing

@Suite("Labels of skills")
struct SkillLabelsTests {
  private var labels = SkillLabels<Int>(limit: 2)
  private var now = Instant.zero

  @discardableResult
  private mutating func scrape(_ calls: [String: Int], open: [String: Int] = [:]) -> [String: Int] {
    var readings: [String: SkillLabels<Int>.Reading] = [:]
    for (name, count) in calls {
      readings[name, default: .init()].growth = count
      readings[name]?.calls = count
      readings[name]?.openCalls = open[name] ?? 0
    }
    now = now + .seconds(60)
    labels.receive(readings, unnamed: 0, at: now)
    return Dictionary(uniqueKeysWithValues: labels.labelled + [("other", labels.other)])
  }

  @Test("A busy skill and one with a backlog get labels among idle ones, with their first calls")
  mutating func busyAmongIdle() {
    var calls = Dictionary(uniqueKeysWithValues: (0..<1_000).map { ("s\($0)", 0) })
    #expect(scrape(calls) == ["s0": 0, "s1": 0, "other": 0])
    calls["s777"] = 1
    #expect(scrape(calls, open: ["s888": 1]) == ["s777": 1, "s888": 0, "other": 0])
  }

  @Test("Skills of similar weight do not exchange labels")
  mutating func hysteresis() {
    scrape(["a": 10, "b": 10, "c": 9])
    for _ in 0..<50 { #expect(scrape(["a": 10, "b": 10, "c": 15])["c"] == nil) }
  }

  @Test("No counter falls and every call counts once, while the load moves among skills")
  mutating func monotonic() {
    var last: [String: Int] = [:]
    var total = 0
    for round in 0..<200 {
      var calls = ["0": 1, "1": 1, "2": 1, "3": 1, "4": 1]
      let busy = "\(round / 20 % 5)"
      calls[busy] = 100
      total += 104
      let seen = scrape(calls)
      #expect(seen.count == 3 && seen[busy] != nil)
      #expect(seen.allSatisfy { $1 >= last[$0] ?? 0 })
      last.merge(seen) { $1 }
      #expect(last.values.reduce(0, +) == total)
    }
  }

  @Test("A counter outlasts a reload of its queue, and the name of a deleted skill disappears")
  mutating func departure() {
    scrape(["a": 3])
    #expect(scrape([:])["a"] == 3)
    #expect(scrape(["a": 1])["a"] == 4)
    for _ in 0..<4 { scrape([:]) }
    #expect(scrape([:]) == ["other": 0])
  }
}
