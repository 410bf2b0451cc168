import Base
import Budget
import Testing

@Suite("When the allocator returns its pages")
struct TrimScheduleTests {
  /// Returns the seconds of one minute in which a trim begins, under a limit of 512 MiB.
  private func trims(
    lasting duration: Int64 = 0, busyUntil: Int = 60, counted: (Int) -> Int = { _ in 0 }, used: Int
  ) -> [Int] {
    func sample(_ second: Int, plus milliseconds: Int64 = 0) -> TrimSchedule.Sample {
      TrimSchedule.Sample(
        processBytes: (second == 0 ? 20 : used) * mib, countedBytes: counted(second) * mib,
        cpuSeconds: Double(min(second, busyUntil)),
        at: .zero + .milliseconds(Int64(second) * 1_000 + milliseconds))
    }
    var schedule = TrimSchedule(limitBytes: 512 * mib, first: sample(0))
    return (1...60).filter { second in
      guard schedule.receive(sample(second)) else { return false }
      schedule.finishTrim(sample(second, plus: duration))
      return true
    }
  }

  @Test("A busy node keeps its pages, and returns them once when it falls quiet")
  func quiet() {
    #expect(trims(used: 300).isEmpty)
    #expect(trims(busyUntil: 10, used: 300) == [12])
  }

  @Test("A node whose timers take 20 ms of each second is quiet, however often it is sampled")
  func bursts() {
    func sample(_ milliseconds: Int64) -> TrimSchedule.Sample {
      TrimSchedule.Sample(
        processBytes: 60 * mib, countedBytes: 0, cpuSeconds: Double(milliseconds / 1_000) * 0.02,
        at: .zero + .milliseconds(milliseconds))
    }
    var schedule = TrimSchedule(limitBytes: 512 * mib, first: sample(0))
    let due: Int64? = stride(from: 25, to: 10_000, by: 25).first { schedule.receive(sample($0)) }
    #expect(due == 2_000)
  }

  @Test("A backlog that shrinks is returned in steps, also on a busy node")
  func steps() { #expect(trims(counted: { max(100 - 4 * $0, 0) }, used: 300) == [8, 16, 24]) }

  @Test("Near the limit, trims take at most a tenth of the time")
  func pressure() { #expect(trims(lasting: 900, used: 400) == [1, 10, 19, 28, 37, 46, 55]) }
}
