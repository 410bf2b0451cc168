import Base
import Testing

@testable import RelayAccess

/// Runs a `RelayChoice` against a simulated network and clock. Times are milliseconds.
private struct Network {
  enum Path {
    case answers(Int64)
    case silent, refuses
  }
  private enum Event {
    case heartbeat(Bool)
    case sample(RelayRoute, Int64)
    case end(RelayRoute, Bool)
  }

  var paths: [RelayRoute: Path]
  var fitness: [RelayRoute: NodeFitness] = [:]
  var choice: RelayChoice
  /// The delay of a heartbeat behind other data on its connection.
  var backlog: Int64 = 0
  private(set) var now = Instant.zero + .seconds(1_000)
  private(set) var moves: [RelayRoute] = []
  private(set) var probes = 0
  private var heartbeats: [(Instant, Event)] = []
  private var samples: [(Instant, Event)] = []

  /// Starts on the first route, and runs for a time: by default past the opening surveys.
  init(_ listed: KeyValuePairs<RelayRoute, Path>, for time: Int64 = 8_000) {
    paths = Dictionary(uniqueKeysWithValues: listed.map { ($0.key, $0.value) })
    choice = RelayChoice(named: [listed[0].key])
    list(listed.map(\.key))
    run(time)
  }

  mutating func list(_ routes: [RelayRoute], isComplete: Bool = true) {
    var effects: [RelayChoice.Effect] = []
    choice.receiveRoutes(routes, isComplete: isComplete, into: &effects)
    for effect in effects { apply(effect) }
  }

  mutating func run(_ time: Int64) {
    let end = now + .milliseconds(time)
    while true {
      let next = ((heartbeats + samples).map(\.0) + [choice.deadline ?? end]).min() ?? end
      let time = max(now, min(next, end))
      now = time
      if time == end { return }
      for (due, event) in heartbeats + samples where due <= time { deliver(event) }
      heartbeats.removeAll { $0.0 <= time }
      samples.removeAll { $0.0 <= time }
      var effects: [RelayChoice.Effect] = []
      choice.advance(to: time, into: &effects)
      for effect in effects { apply(effect) }
    }
  }

  private mutating func deliver(_ event: Event) {
    switch event {
    case .heartbeat(let isServing): choice.receiveHeartbeat(isServing: isServing, at: now)
    case .sample(let route, let time): choice.receiveSample(.milliseconds(time), of: route)
    case .end(let route, let isServing): choice.receiveProbeEnd(of: route, isServing: isServing)
    }
  }

  private func after(_ time: Int64) -> Instant { now + .milliseconds(time) }

  private mutating func apply(_ effect: RelayChoice.Effect) {
    switch effect {
    case .heartbeat:
      switch paths[choice.current, default: .silent] {
      case .answers(let time): heartbeats = [(after(time + backlog), .heartbeat(true))]
      case .refuses: heartbeats = [(after(1), .heartbeat(false))]
      case .silent: heartbeats = [(after(10_000), .heartbeat(false))]
      }
    case .askFitness: tellFitness(of: choice.current)
    case .beginSurvey(let routes): for route in routes { probe(route) }
    case .endSurvey: samples = []
    case .move(let route):
      moves.append(route)
      heartbeats = []
    }
  }

  private mutating func tellFitness(of route: RelayRoute) {
    guard case .answers? = paths[route] else { return }
    choice.receiveFitness(fitness[route, default: .unknown], of: route, at: now)
  }

  mutating func failCalls(seconds: Int) {
    for _ in 0..<seconds {
      choice.receiveCallFailure(at: now)
      run(1_000)
    }
  }

  private mutating func probe(_ route: RelayRoute) {
    tellFitness(of: route)
    probes += 1
    switch paths[route, default: .silent] {
    case .answers(let time):
      samples.append((after(3 * time), .sample(route, 3 * time)))
      samples.append((after(4 * time), .sample(route, time)))
      samples.append((after(7 * time), .end(route, true)))
    case .refuses: samples.append((after(1), .end(route, false)))
    case .silent: break
    }
  }
}

/// With other tests, this suite proves the following. Agents bypass a region without a quorum, keep its lanes, and return to
/// their nearest node.
@Suite("The choice of the nearest relay", .timeLimit(.minutes(1)))
struct RelayChoiceTests {
  let named = RelayRoute(relay: "named", isNamed: true)
  let near = RelayRoute(relay: "near")
  let middle = RelayRoute(relay: "middle")
  let quic = RelayRoute(relay: "near", quic: "near")

  private var regions: Network {
    Network([named: .answers(90), middle: .answers(40), near: .answers(5)])
  }

  @Test("An agent takes the lowest round trip at once, and stops measuring when none can be better")
  func lowest() {
    var network = regions
    #expect(network.moves == [near])
    network.run(700_000)
    #expect(network.moves == [near])
    #expect(network.probes == 3)
  }

  @Test("A node that an incomplete first list lacked is taken at once")
  func late() {
    var network = Network([named: .answers(90), near: .answers(5)], for: 0)
    network.choice = RelayChoice(named: [named])
    network.list([named], isComplete: false)
    network.run(4_000)
    network.list([named, near])
    network.run(4_000)
    #expect(network.moves == [near])
  }

  @Test("An agent with one route sends nothing")
  func alone() {
    let network = Network([named: .answers(90)])
    #expect(network.choice.deadline == nil)
    #expect(network.probes == 0)
  }

  @Test(
    "A move takes 20 ms and 30 % for 60 s",
    arguments: [(40, 20, true), (40, 21, false), (100, 70, true), (100, 71, false)])
  func margins(own: Int, other: Int, moves: Bool) {
    var network = Network([named: .answers(Int64(other)), near: .answers(Int64(other))])
    network.paths[named] = .answers(Int64(own))
    network.run(60_000)
    #expect(network.moves.isEmpty)
    network.run(35_000)
    #expect(network.moves == (moves ? [near] : []))
  }

  @Test("One slow measurement spoils neither the landing nor the return")
  func outlier() {
    var network = Network([named: .answers(40), near: .answers(35)], for: 1_000)
    network.paths[near] = .answers(5)
    network.run(7_000)
    #expect(network.moves == [near])
    for (path, time): (Network.Path, Int64) in [
      (.silent, 5_000), (.answers(5), 30_000), (.answers(35), 10_000), (.answers(5), 32_000),
    ] {
      network.paths[near] = path
      network.run(time)
    }
    #expect(network.moves == [near, named, near])
  }

  @Test("A lead that is interrupted starts again")
  func flapping() {
    var network = regions
    for _ in 0..<5 {
      network.paths[near] = .answers(100)
      network.run(55_000)
      network.paths[near] = .answers(5)
      network.run(11_000)
    }
    #expect(network.moves == [near])
  }

  @Test(
    "A silent or draining node is left in time, and used again within seconds of its return",
    arguments: [true, false], [0, 150, 300, 450, 600, 750])
  func failover(isSilent: Bool, phase: Int) {
    var network = regions
    network.run(Int64(phase))
    network.paths[near] = isSilent ? .silent : .refuses
    network.run(2_200)
    #expect(network.moves == [near, middle])
    network.run(30_000)
    network.paths[near] = .answers(5)
    network.run(3_000)
    #expect(network.moves == [near, middle])
    network.run(12_000)
    #expect(network.moves == [near, middle, near])
  }

  @Test("A node that never answered is not used, and is found when it does")
  func unreachable() {
    var network = Network([named: .answers(90), near: .silent, middle: .refuses])
    network.paths[named] = .refuses
    network.run(60_000)
    network.paths[named] = .answers(90)
    network.run(20_000)
    #expect(network.moves.isEmpty)
    network.paths[near] = .answers(5)
    network.run(380_000)
    #expect(network.moves == [near])
  }

  @Test("After an outage of all nodes the first that returns is used")
  func outage() {
    var network = regions
    network.paths = [:]
    network.run(100_000)
    network.paths[named] = .answers(90)
    network.run(12_000)
    #expect(network.moves == [near, named])
  }

  @Test("A busy connection is no dead node")
  func busy() {
    var network = regions
    network.backlog = 20_000
    network.run(200_000)
    #expect(network.moves == [near])
  }

  @Test("A node that passes health checks and fails calls is left, and remains the last resort")
  func failingCalls() {
    var network = regions
    for _ in 0..<3 {
      #expect(network.moves == [near])
      for _ in 0..<10 { network.choice.receiveCallFailure(at: network.now) }
      network.run(10_000)
    }
    #expect(network.moves == [near, middle])
    network.paths = [near: .answers(5)]
    network.run(2_500)
    #expect(network.moves == [near, middle, near])
  }

  @Test("An agent stays at a sound node, however many calls fail")
  func faultBeyond() {
    var network = Network([near: .answers(5), middle: .answers(5), named: .answers(90)])
    network.fitness[near] = .sound
    network.failCalls(seconds: 200)
    #expect(network.moves.isEmpty)
  }

  @Test("A region whose nodes are all silent is left only after some seconds")
  func busyRegion() {
    var network = Network([named: .answers(1), near: .answers(1), middle: .answers(80)])
    network.fitness[named] = .sound
    network.run(3_000)
    network.paths[named] = .silent
    network.paths[near] = .silent
    network.run(5_000)
    #expect(network.moves.isEmpty)
    network.run(4_000)
    #expect(network.moves == [middle])
  }

  @Test("An isolated node is left for its neighbour at once, also without a failed call")
  func isolated() {
    var network = Network([near: .answers(5), named: .answers(90), middle: .answers(6)])
    network.fitness[near] = .isolated
    network.run(3_500)
    #expect(network.moves == [middle])
  }

  @Test("An isolated node without a neighbour is left later, and used again only when it is sound")
  func isolatedAlone() {
    var network = regions
    network.fitness[near] = .isolated
    network.failCalls(seconds: 9)
    #expect(network.moves == [near])
    network.run(7_000)
    #expect(network.moves == [near, middle])
    network.run(400_000)
    #expect(network.moves == [near, middle])
    network.fitness[near] = .sound
    network.run(10_000)
    #expect(network.moves == [near, middle, near])
  }

  @Test("An agent that reaches other regions before its node does, after a cut, stays")
  func healing() {
    var network = regions
    let whole = exchange(&network.paths, with: [near: .answers(5)])
    network.fitness[near] = .isolated
    network.failCalls(seconds: 40)
    network.paths = whole
    network.failCalls(seconds: 8)
    network.fitness[near] = .sound
    network.failCalls(seconds: 100)
    #expect(network.moves == [near])
  }

  @Test("An agent stays at a node that serves only its region")
  func regional() {
    var network = regions
    network.fitness[near] = .regional
    network.failCalls(seconds: 200)
    #expect(network.moves == [near] && network.probes == 3)
  }

  @Test("An agent returns to the node at which it has started", arguments: [5_000, 3_600_000])
  func restart(outage: Int64) {
    var network = Network([near: .answers(1), named: .answers(90)])
    network.paths[near] = .refuses
    network.run(outage)
    network.paths[near] = .answers(1)
    network.run(10_000)
    #expect(network.moves == [named, near])
  }

  @Test("An agent that has started during an outage soon finds its nearest node")
  func startInOutage() {
    var network = Network([named: .answers(90), near: .refuses], for: 30_000)
    network.paths[near] = .answers(1)
    network.run(10_000)
    #expect(network.moves == [near])
  }

  @Test("A node that keeps failing has to serve for longer each time")
  func crashLoop() {
    var network = regions
    for _ in 0..<8 {
      network.paths[near] = .refuses
      network.run(3_000)
      network.paths[near] = .answers(5)
      network.run(12_000)
    }
    #expect(network.moves == [near, middle, near, middle, near, middle])
  }

  @Test("An agent whose node becomes slower measures the others")
  func longerWay() {
    var network = Network([near: .answers(1), named: .answers(40)], for: 30_000)
    network.paths[near] = .answers(150)
    network.run(95_000)
    #expect(network.moves == [named])
  }

  @Test("Late heartbeats cause ever fewer handshakes", arguments: [500, 1_500, 4_000])
  func slowNode(delay: Int64) {
    var network = regions
    network.backlog = delay
    network.run(60_000)
    let probes = network.probes
    network.run(60_000)
    #expect(network.probes - probes <= 27)
  }

  @Test("A node that left the list is kept while it works, and is no target")
  func delisted() {
    var network = regions
    network.list([named])
    network.run(100_000)
    #expect(network.moves == [near])
    network.paths[near] = .silent
    network.run(2_200)
    #expect(network.moves == [near, named])
  }

  @Test("QUIC is preferred, TCP takes over when UDP is cut, and QUIC returns")
  func transports() {
    var network = Network([named: .answers(90), near: .answers(5), quic: .answers(7)])
    #expect(network.moves == [quic])
    network.paths[quic] = .silent
    network.run(2_200)
    #expect(network.moves == [quic, near])
    network.paths[quic] = .answers(7)
    network.run(72_000)
    #expect(network.moves == [quic, near, quic])
    #expect(Network([near: .answers(5), quic: .answers(50)]).moves.isEmpty)
  }
}
