import Base
import Calls
import ChannelMessages
import Testing

/// Hosts a dispatcher, and stands in for its queues. They are named by region, and the main queue is "main".
private final class CallerHost {
  var dispatcher = CallDispatcher(QueueName("acme/echo")!, id: 9, share: 1)
  var now = Instant.zero + .seconds(1_000)
  var nearest: String? = "eu"
  /// The queues that do not answer, and those whose keys the host refuses.
  var silent: Set<String> = []
  var staleKeys: Set<String> = []
  var config = QueueConfig(identity: [1], keys: [QueueKey(id: 7)], maxAttempts: 3)
  var owner: UInt64 = 1
  private(set) var streams: [String: Int] = [:]
  var sent: [(queue: String, request: QueueRequest)] = []
  private(set) var failures: [String] = []
  private(set) var storedPieces = 0
  private(set) var probed: [Int64] = []
  private var sizes: [UInt64: [Int]] = [:]

  var submissions: [(queue: String, request: QueueRequest)] {
    sent.filter { $0.request.piece?.index == 0 }
  }
  var route: [String] { submissions.map(\.queue) }
  var fence: QueueFence {
    QueueFence(owner: owner, stamp: UInt64(now.nanoseconds), leaseMs: 10_000)
  }

  func call(_ tag: UInt64, _ scope: CallDispatcher.Scope = .local, pieces: [Int] = [1]) {
    sizes[tag] = pieces
    dispatcher.begin(tag, scope, deadline: now + .seconds(200), at: now)
    turn()
  }

  func pass(seconds: Int) {
    for _ in 0..<2 * seconds {
      now = now + .milliseconds(500)
      guard dispatcher.needsTicks else { continue }
      dispatcher.report(unsent: dispatcher.unsent.map { Rig.id(UInt8($0)) })
      dispatcher.receiveTick(at: now)
      turn()
    }
  }

  func receive(_ response: QueueResponse, from queue: String) {
    deliver(response, from: queue)
    turn()
  }

  func reconnect(_ queue: String) {
    dispatcher.receiveOpened(streams[queue] ?? -1)
    turn()
  }

  func turn() {
    while let offer = dispatcher.nextOffer(at: now) { answer(offer) }
    for event in dispatcher.takeEvents() {
      if case .failed(_, let code, let reason, _) = event { failures.append("\(code): \(reason)") }
      if case .stored(_, let pieces) = event { storedPieces += pieces }
    }
    dispatcher.flush(at: now)
    let effects = exchange(&dispatcher.effects, with: [])
    for effect in effects { run(effect) }
    if !effects.isEmpty { turn() }
  }

  private func answer(_ offer: CallDispatcher.Offer) {
    if staleKeys.contains(offer.lane ?? "main") {
      return dispatcher.refuseKey(of: offer, reason: "retired")
    }
    let id = Rig.id(UInt8(offer.tag))
    let plan = CallPlan(id: id, keyID: 7, isKeyed: false, deadline: now + .seconds(200))
    dispatcher.submit(offer, plan, at: now)
    let pieces = sizes[offer.tag] ?? []
    for (index, size) in pieces.enumerated() {
      dispatcher.add(
        [UInt8](repeating: 0, count: size), isLast: index == pieces.count - 1, to: offer.tag)
    }
  }

  private func run(_ effect: CallDispatcher.Effect) {
    switch effect {
    case .open(let id, let name):
      streams[name.lane ?? "main"] = id
      dispatcher.receiveOpened(id)
    case .close(let id): streams = streams.filter { $0.value != id }
    case .send(let id, let requests):
      let queue = streams.first { $0.value == id }?.key ?? "closed"
      for request in requests { serve(request, in: queue) }
    case .probed(let handle, _, _, _): probed.append(handle)
    case .probeTimedOut: failures.append("probe")
    }
  }

  private func serve(_ request: QueueRequest, in queue: String) {
    sent.append((queue, request))
    if request.kind == .open, let nearest {
      deliver(QueueResponse(kind: .nearest, lane: nearest), from: queue)
    }
    if silent.contains(queue) { return }
    var response = QueueResponse(tag: request.tag, stamp: request.stamp, revision: 2)
    response.fence = queue == "main" ? nil : fence
    switch request.kind {
    case .open:
      response.kind = .config
      response.config = config
    case .submit:
      response.kind = .stored
      response.count = request.piece.map { $0.last ? .max : $0.index + 1 } ?? 0
    case .renew: response.kind = .renewed
    default: return
    }
    deliver(response, from: queue)
  }

  private func deliver(_ response: QueueResponse, from queue: String) {
    dispatcher.receive(response, on: streams[queue] ?? -1, at: now)
  }
}

@Suite("A caller's dispatcher", .timeLimit(.minutes(1)))
struct CallDispatcherTests {
  private let host = CallerHost()

  private func finish(_ tag: UInt64, in queue: String) {
    host.receive(
      QueueResponse(kind: .data, tag: tag, piece: QueuePiece(last: true), lease: 1), from: queue)
  }

  private func hasFailed(_ words: String...) -> Bool {
    host.failures.count == 1 && words.allSatisfy { host.failures[0].firstRange(of: $0) != nil }
  }

  @Test("leaves a lane without workers only while it has a bypass")
  func desertedLane() {
    host.call(1)
    host.pass(seconds: 3)
    #expect(!host.sent.contains { $0.request.recalls })
    host.dispatcher.hasBypass = true
    host.call(2)
    host.pass(seconds: 3)
    #expect(host.sent.contains { $0.request.recalls })
    host.receive(QueueResponse(kind: .renewed, workers: 1), from: "eu")
    host.call(3)
    #expect(host.route == ["eu", "main", "eu"])
  }

  @Test("needs ticks only until its last call is finished", arguments: ["eu", nil])
  func ticks(nearest: String?) {
    host.nearest = nearest
    host.call(1)
    finish(1, in: nearest ?? "main")
    #expect(host.dispatcher.needsTicks)
    host.pass(seconds: 1)
    #expect(!host.dispatcher.needsTicks && host.sent.last?.request.kind == .finish)
  }

  @Test("keeps one stream in a cluster of one region, and never moves a call")
  func oneRegion() {
    host.nearest = nil
    host.call(1)
    host.silent = ["main"]
    host.pass(seconds: 70)
    #expect(host.route == ["main"] && host.streams.count == 1)
  }

  @Test("opens a bounded number of streams for a relay that keeps naming other lanes")
  func manyLanes() {
    host.nearest = nil
    host.silent = Set((1...100).map { "r\($0)" } + ["main"])
    host.call(1)
    for number in 1...100 {
      host.receive(QueueResponse(kind: .nearest, lane: "r\(number)"), from: "main")
    }
    #expect(host.streams.count == 65)
  }

  @Test("chooses the queue by the call's scope")
  func scopes() {
    host.call(1)
    host.call(2, .global)
    host.call(3, .nested(lane: "us"))
    host.call(4, .nested(lane: nil))
    #expect(host.route == ["eu", "main", "us", "main"])
  }

  @Test("sends nothing to the main queue for warm local calls, and reopens it on demand")
  func quiet() {
    host.call(1)
    host.sent = []
    host.call(2)
    host.pass(seconds: 70)
    #expect(host.sent.allSatisfy { $0.queue == "eu" } && host.streams["main"] == nil)
    #expect(host.sent.count < 140)
    host.call(3, .global)
    #expect(host.route == ["eu", "main"])
  }

  @Test("makes a first call and closes inside a region that is cut off")
  func cutOff() {
    host.silent = ["main"]
    host.call(1)
    host.dispatcher.abandon(1)
    host.dispatcher.drain(5, deadline: host.now + .seconds(2), at: host.now)
    host.turn()
    #expect(host.route == ["eu"] && host.probed == [5] && host.dispatcher.isIdle)
    host.pass(seconds: 2)
    #expect(host.streams["main"] == nil)
  }

  @Test("leaves open calls in their lane when the agent moves")
  func agentMoves() {
    host.call(1)
    host.nearest = "us"
    host.reconnect("eu")
    host.call(2)
    host.pass(seconds: 70)
    finish(1, in: "eu")
    host.pass(seconds: 61)
    #expect(host.route == ["eu", "us"] && Array(host.streams.keys) == ["us"])
  }

  @Test("moves a call only after both leases, and gives up its caller id")
  func moves() {
    host.call(1, pieces: [1, 1])
    host.silent = ["eu"]
    host.pass(seconds: 5)
    host.call(2)
    host.pass(seconds: 12)
    #expect(host.submissions.map(\.request.id) == [Rig.id(1), Rig.id(2)])
    host.pass(seconds: 3)
    #expect(host.route == ["eu", "main", "main"] && host.storedPieces == 2)
    #expect(host.submissions.map(\.request.earlierAttempts) == [0, 0, 1])
    finish(host.submissions.last?.request.tag ?? 0, in: "main")
    finish(2, in: "main")
    #expect(host.dispatcher.isIdle)
    host.call(3)
    let opens = host.sent.filter { $0.queue == "eu" && $0.request.kind == .open }
    #expect(Set(opens.map(\.request.caller)).count == 2)
  }

  @Test(
    "waits out the upload lease, unless the lane has confirmed its end", arguments: [false, true])
  func uploadLease(isStored: Bool) {
    host.call(1)
    host.silent = isStored ? [] : ["eu"]
    host.call(2, pieces: [200_000])
    host.silent = ["eu"]
    host.pass(seconds: 130)
    #expect(host.route.count == (isStored ? 4 : 2))
    host.pass(seconds: 12)
    #expect(host.route == ["eu", "eu", "main", "main"])
  }

  @Test("asks for the long lease while a large result arrives")
  func downloadLease() {
    host.call(1)
    let piece = QueuePiece(data: [UInt8](repeating: 0, count: 200_000))
    host.receive(QueueResponse(kind: .data, tag: 1, piece: piece), from: "eu")
    host.pass(seconds: 3)
    #expect(host.sent.last { $0.request.kind == .renew }?.request.milliseconds == 120_000)
  }

  @Test("reports an unknown outcome for the only attempt")
  func onlyAttempt() {
    host.config.maxAttempts = 1
    host.call(1)
    host.silent = ["eu"]
    host.pass(seconds: 30)
    #expect(host.route == ["eu"] && hasFailed("call_lost", "outcome is unknown", "region eu"))
  }

  @Test("moves a call early, and counts no attempt, if no fence has allowed it to start")
  func neverFenced() {
    host.config.maxAttempts = 1
    host.call(1)
    finish(1, in: "eu")
    host.pass(seconds: 30)
    host.silent = ["eu"]
    host.call(2)
    host.pass(seconds: 5)
    #expect(host.route == ["eu", "eu", "main"] && host.failures.isEmpty)
  }

  @Test("goes on in its lane after an outage of all queues")
  func returns() {
    host.call(1)
    let fence = host.fence
    host.silent = ["eu", "main"]
    host.pass(seconds: 60)
    host.silent = ["main"]
    host.owner = 2
    host.sent = []
    host.reconnect("eu")
    #expect(host.sent.first?.request.fence == fence && host.sent.last?.request.fence?.owner == 2)
    finish(1, in: "eu")
    #expect(host.route.isEmpty && host.failures.isEmpty && host.dispatcher.isIdle)
  }

  @Test("keeps a large request in its lane, and cancels a moved call ahead of any fence")
  func large() throws {
    host.call(1, pieces: [9 << 20])
    host.call(2)
    host.silent = ["eu"]
    host.pass(seconds: 30)
    #expect(host.route == ["eu", "eu", "main"])
    host.silent = []
    host.sent = []
    host.reconnect("eu")
    let next = try #require(host.sent.dropFirst().first).request
    #expect(next.kind == .cancel && next.id == Rig.id(2))
  }

  @Test("waits for the worker's lease before it repeats a call that the lane has lost")
  func lostData() {
    host.call(1)
    host.owner = 2
    host.reconnect("eu")
    let lost = QueueResponse(kind: .ended, tag: 1, code: "not_found")
    host.receive(lost, from: "eu")
    host.pass(seconds: 17)
    #expect(host.route == ["eu"])
    host.pass(seconds: 2)
    host.receive(lost, from: "eu")
    host.pass(seconds: 30)
    #expect(host.submissions.map(\.request.earlierAttempts) == [0, 1])
  }

  @Test("takes a call from a closed lane to the main queue at once")
  func closed() {
    host.call(1)
    host.receive(QueueResponse(kind: .ended, tag: 1, attempt: 2, code: "lane_closed"), from: "eu")
    host.receive(QueueResponse(kind: .config, config: host.config, lanesClosed: true), from: "eu")
    host.call(2)
    #expect(host.route == ["eu", "main", "main"])
    #expect(host.submissions.map(\.request.earlierAttempts) == [0, 2, 0])
  }

  @Test("does not repeat a call that an operator has cancelled")
  func purged() {
    host.call(1)
    host.receive(QueueResponse(kind: .ended, tag: 1, code: "cancelled"), from: "eu")
    #expect(hasFailed("cancelled") && host.dispatcher.isIdle)
  }

  @Test("uses the main queue while the lane refuses the caller")
  func refused() throws {
    host.silent = ["eu"]
    host.call(1)
    host.dispatcher.receiveRefusal(of: try #require(host.streams["eu"]), at: host.now)
    host.call(2)
    #expect(host.route == ["main", "main"] && host.streams["eu"] == nil)
    host.silent = []
    host.pass(seconds: 5)
    host.call(3)
    host.call(4)
    #expect(host.route.last == "eu" && host.failures.isEmpty)
  }

  @Test("uses the main queue while the lane's key is stale")
  func staleKey() {
    host.staleKeys = ["eu"]
    host.call(1)
    #expect(host.dispatcher.obstacle == nil)
    host.staleKeys = []
    host.receive(QueueResponse(kind: .config, config: host.config), from: "eu")
    host.call(2)
    #expect(host.route == ["main", "eu"])
  }

  @Test("holds a call until either queue has its first worker", arguments: ["main", "eu"])
  func unserved(first: String) {
    let served = exchange(&host.config, with: QueueConfig())
    host.call(1)
    host.pass(seconds: 70)
    #expect(host.dispatcher.obstacle == .unserved)
    host.receive(QueueResponse(kind: .config, config: served), from: first)
    #expect(host.route == [first])
  }

  @Test("names the region in a timeout", arguments: [false, true], [false, true])
  func timeout(isGlobal: Bool, isStored: Bool) {
    host.silent = isStored ? ["main"] : ["main", "eu"]
    host.call(1, isGlobal ? .global : .local)
    host.pass(seconds: 202)
    #expect(hasFailed("deadline_exceeded", "region eu", isGlobal ? "main queue" : "lane"))
  }

  @Test(
    "Renewals name the oldest calls that wait for a skill's first worker", arguments: [nil, "eu"])
  func unsent(nearest: String?) {
    func named() -> [[UInt8]]? {
      host.sent.last { $0.queue == "main" && $0.request.kind == .renew }?.request.unsent
    }
    host.nearest = nearest
    host.config = QueueConfig()
    for tag: UInt64 in 1...20 { host.call(tag) }
    host.pass(seconds: 3)
    #expect(named() == (1...16).map { Rig.id($0) })
    for tag: UInt64 in 1...20 { host.dispatcher.abandon(tag) }
    host.pass(seconds: 1)
    #expect(named() == [] && host.submissions.isEmpty)
  }
}
