import Base
import Budget
import Testing

let mib = 1 << 20

@Suite("Tenants' shares of the memory")
struct MemoryBudgetTests {
  /// Returns the MiB that the tenant gets before it is refused.
  @discardableResult private func fill(_ budget: inout MemoryBudget, _ tenant: String) -> Int {
    var bytes = 0
    while budget.levels[tenant] != .exhausted, bytes < budget.limitBytes {
      budget.add(64 << 10, to: .queues, of: tenant)
      bytes += 64 << 10
    }
    return bytes / mib
  }

  @Test(
    "A lone tenant gets most of the budget",
    arguments: [(128, false, 36), (512, false, 144), (512, true, 108)])
  func lone(limit: Int, isInCluster: Bool, share: Int) {
    var budget = MemoryBudget(limitBytes: limit * mib, isInCluster: isInCluster)
    #expect(fill(&budget, "acme") == share)
  }

  @Test("The levels rise with both uses, do not flap, and fall again")
  func levels() {
    var budget = MemoryBudget(limitBytes: 512 * mib, isInCluster: false)
    budget.add(30 * mib, to: .catalogue, of: "acme")
    let seen = [42, 1, -2, 74, -2, -20, -90].map { step in
      budget.add(step * mib, to: .queues, of: "acme")
      return budget.levels["acme"]
    }
    #expect(seen == [.enough, .short, .short, .exhausted, .exhausted, .short, .enough])
    #expect(budget.report(processBytes: 0).uses == [.queues: 3 * mib, .catalogue: 30 * mib])
  }

  @Test("A neighbour's backlog shrinks a share, but leaves its tenant memory to work with")
  func neighbours() {
    var budget = MemoryBudget(limitBytes: 512 * mib, isInCluster: false)
    budget.add(112 * mib, to: .catalogue, of: "acme")
    #expect(fill(&budget, "globex") == 60)
    budget.review()
    let before = budget.levels
    #expect(fill(&budget, "acme") == 14)
    #expect(budget.levels.changed(since: before) == ["acme"])
    budget.add(-14 * mib, to: .queues, of: "acme")
    budget.review()
    #expect(budget.report(processBytes: 0).exhausted == ["globex"])
  }

  @Test("New skills are refused before calls are")
  func skills() {
    var budget = MemoryBudget(limitBytes: 512 * mib, isInCluster: false)
    budget.add(127 * mib, to: .queues, of: "acme")
    #expect(!budget.admitsSkill(of: "acme") && budget.levels["acme"] == .short)
    #expect(budget.admitsSkill(of: "globex"))
  }

  @Test("A hundred greedy tenants stay within the limit, and a newcomer is served")
  func crowd() {
    var budget = MemoryBudget(limitBytes: 512 * mib, isInCluster: false)
    for number in 0..<100 { fill(&budget, "t\(number)") }
    #expect(budget.usedBytes < 300 * mib)
    budget.add(100 << 10, to: .queues, of: "new")
    #expect(budget.levels["new"] == .enough)
  }

  @Test("The queues of a failed node fit, and only their tenant is refused")
  func failover() {
    var budget = MemoryBudget(limitBytes: 512 * mib, isInCluster: true)
    budget.add(fill(&budget, "acme") * mib, to: .queues, of: "acme")
    budget.add(10 * mib, to: .queues, of: "globex")
    budget.review()
    #expect(budget.usedBytes < 256 * mib)
    #expect(budget.report(processBytes: 0).exhausted == ["acme"])
  }

  @Test("The measured memory overrules low estimates, for the largest tenant first")
  func backstop() {
    var budget = MemoryBudget(limitBytes: 512 * mib, isInCluster: false)
    let tenants = [("large", 20 * mib), ("small", 2 * mib), ("new", 50 << 10)]
    for (name, bytes) in tenants { budget.add(bytes, to: .queues, of: name) }
    let seen = [400, 460, 300].map { used in
      budget.receive(processBytes: used * mib)
      return tenants.map { budget.levels[$0.0] }
    }
    #expect(
      seen == [
        [.short, .short, .enough], [.exhausted, .short, .enough], [.enough, .enough, .enough],
      ])
  }
}
