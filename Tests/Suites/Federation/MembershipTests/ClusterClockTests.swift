import Base
import Membership
import Testing

/// One node's view. Clocks are given as their errors in seconds, and the monotonic clock is the true time.
private struct View {
  private static let epoch = Interval.seconds(1_800_000_000)
  private var clock: ClusterClock
  private var monotonic = Instant.zero + .seconds(100)
  var own: Int64

  init(own: Int64) {
    self.own = own
    clock = ClusterClock(machine: Now(monotonic: monotonic, wall: Self.wall(monotonic, own)))
  }

  private static func wall(_ monotonic: Instant, _ error: Int64) -> Instant {
    monotonic + epoch + .seconds(error)
  }

  var isEstablished: Bool { clock.isEstablished }

  mutating func hear(_ peer: UInt64, machine: Int64, established: Int64? = nil) {
    clock.receive(
      machine: Self.wall(monotonic, machine),
      established: established.map { Self.wall(monotonic, $0) },
      from: NodeID(peer), asked: monotonic, at: monotonic)
  }

  /// Returns the error of the time that the node goes by.
  mutating func decide(nodes: Int = 3, after seconds: Int64 = 1) -> Int64 {
    monotonic = monotonic + .seconds(seconds)
    clock.decide(machine: Now(monotonic: monotonic, wall: Self.wall(monotonic, own)), nodes: nodes)
    return clock.lead.wholeSeconds - Self.epoch.wholeSeconds
  }
}

@Suite("The time of a cluster") struct ClusterClockTests {
  private static let errors: [Int64] = [5, 8 * 3_600, -8 * 3_600, -1_000_000_000]

  @Test(
    "A node that starts with a wrong clock takes the time of one running node", arguments: errors)
  func start(error: Int64) {
    var view = View(own: error)
    #expect(view.decide() == error && !view.isEstablished)
    view.hear(2, machine: 0, established: 0)
    #expect(view.decide() == 0 && view.isEstablished)
  }

  @Test(
    "A clock that is set moves no time, also while the other nodes are silent", arguments: errors)
  func step(error: Int64) {
    var view = View(own: 0)
    view.hear(2, machine: 0)
    #expect(view.decide() == 0)
    view.own = error
    #expect(view.decide() == 0)
    #expect(view.decide(after: 3_600) == 0)
  }

  @Test("A peer's wrong clock moves no time", arguments: errors, [2, 3])
  func peer(error: Int64, nodes: Int) {
    var view = View(own: 0)
    view.hear(2, machine: 0)
    _ = view.decide(nodes: nodes)
    view.hear(2, machine: error, established: 0)
    #expect(view.decide(nodes: nodes) == 0)
  }

  @Test("The time follows a majority of the machines, and no fewer", arguments: errors)
  func majority(error: Int64) {
    var view = View(own: 0)
    for peer: UInt64 in 2...5 { view.hear(peer, machine: 0, established: 0) }
    _ = view.decide(nodes: 5)
    for peer: UInt64 in 2...3 { view.hear(peer, machine: error, established: 0) }
    #expect(view.decide(nodes: 5) == 0)
    view.hear(4, machine: error, established: 0)
    #expect(view.decide(nodes: 5) == error)
  }

  @Test(
    "Two nodes that start together take the earlier clock, until a third decides", arguments: errors
  )
  func blackout(error: Int64) {
    var view = View(own: error)
    view.hear(2, machine: 0)
    #expect(view.decide() == min(0, error))
    view.hear(3, machine: 0)
    #expect(view.decide() == 0)
  }

  @Test("A node that has yet to join settles on no time of its own") func joining() {
    var view = View(own: -3_600)
    #expect(view.decide(nodes: .max) == -3_600 && !view.isEstablished)
  }

  @Test("The only node of a cluster follows its clock") func single() {
    var view = View(own: 3_600)
    #expect(view.decide(nodes: 1) == 3_600 && view.isEstablished)
    view.own = 0
    #expect(view.decide(nodes: 1) == 0)
  }

  @Test("A large cluster follows the nodes that it has heard") func large() {
    var view = View(own: 60)
    for peer: UInt64 in 2...6 { view.hear(peer, machine: 0) }
    #expect(view.decide(nodes: 1_000) == 0 && view.isEstablished)
  }

  @Test("An absurd answer counts for nothing") func absurd() {
    var clock = ClusterClock(machine: Now(monotonic: .zero, wall: .zero + .seconds(5)))
    clock.receive(
      machine: .distantFuture, established: Instant(nanoseconds: .min), from: NodeID(2),
      asked: .zero,
      at: .zero)
    clock.decide(machine: Now(monotonic: .zero, wall: .zero + .seconds(5)), nodes: 3)
    #expect(clock.lead == .seconds(5) && !clock.isEstablished)
  }
}
