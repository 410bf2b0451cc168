import AgentBase
import Base
import ChannelMessages
import Codec
import Testing

@testable import CallClient
@testable import QueueSim

/// One `reach` of a `Relay`, and the stream that the agent has opened with it.
private final class Visit: NodeAccess, RpcStream {
  let address: String
  var hasOutdatedRights = false
  var supersede: (() -> Void)?
  var paths: [String] = []
  var frames: [SessionFrame] = []
  var receiver: (any RpcReceiver)?
  var answeredPings = 0

  init(_ address: String) { self.address = address }

  func count(_ kind: SessionFrameKind) -> Int { frames.count { $0.kind == kind } }

  func answer(_ frame: SessionFrame) {
    frame.encoded().withUnsafeBytes { receiver?.receiveMessage($0) }
  }

  func open(_ path: String, _ receiver: any RpcReceiver) -> any RpcStream {
    paths.append(path)
    self.receiver = receiver
    return self
  }

  func send(_ frame: Bytes) {
    if let read = try? SessionFrame(decoding: frame.array(5..<frame.count)) { frames.append(read) }
  }

  func cancel() { receiver = nil }
  func halfClose() {}
  func noteAnswer() {}
  func noteHeartbeat(roundTrip: Interval) {}
  func noteFault(isSilent: Bool) {}
  func doubtStreams() {}
  func dropToken() {}

  func whenTokenIsSuperseded(_ work: @escaping () -> Void) -> Cancellation {
    supersede = work
    return Cancellation { self.supersede = nil }
  }
}

/// A cluster in which each `reach` leads to another node.
private final class Relay: ClusterDirectory, ClusterAccess, @unchecked Sendable {
  let loop = SimLoop(seed: 1, at: Now(monotonic: .zero, wall: .zero))
  let peer: String? = nil
  var visits: [Visit] = []
  var reaches = 0
  let hasBypass = false
  var routes: [(Bool) -> Void] = []
  var isDown = false
  var outage: AgentError?
  var onClose: (() -> Void)?
  lazy var sessions = ClusterSessions(self, on: loop)

  var opened: [Visit] { visits.filter { !$0.paths.isEmpty } }

  @discardableResult
  func attach(_ count: Int, hasCalls: Bool = false) -> [Skill] {
    (0..<count).map { _ in Skill(sessions, hasCalls: hasCalls) }
  }

  /// Each step takes 100 ms, and answers the heartbeats of the step before.
  func run(steps: Int) {
    for _ in 0..<steps {
      loop.turn(at: Now(monotonic: loop.now.monotonic + .milliseconds(100), wall: .zero)) {
        guard let visit = opened.last, visit.answeredPings < visit.count(.ping) else { return }
        visit.answeredPings = visit.count(.ping)
        visit.answer(SessionFrame(kind: .pong))
      }
    }
  }

  var policySource: (any PolicySource)? { nil }

  func find(_ cluster: String?, _ done: @escaping (Result<any ClusterAccess, AgentError>) -> Void) {
    _ = loop.schedule(after: .seconds(0)) { done(.success(self)) }
  }

  func watchRoute(of name: String, usesBypass: Bool, _ onChange: @escaping (Bool) -> Void)
    -> Cancellation
  {
    routes.append(onChange)
    return Cancellation()
  }

  func reach(usingBypass: Bool, _ done: @escaping (Result<any NodeAccess, AgentError>) -> Void) {
    reaches += 1
    _ = loop.schedule(after: .seconds(0)) { [self] in
      if isDown { return done(.failure(.silentRelay)) }
      visits.append(Visit("node \(visits.count)"))
      done(.success(visits.last!))
    }
  }

  func retry(after pause: Interval, failedAt node: (any NodeAccess)?, _ work: @escaping () -> Void)
    -> Cancellation
  {
    loop.schedule(after: node == nil ? pause : .seconds(0), work)
  }

  func noteFailure(_ error: AgentError) {}
  func whenClosed(_ work: @escaping () -> Void) {
    onClose = { [unowned self] in
      work()
      routes = []
    }
  }
}

private final class Skill: QueueEnd {
  let stream: QueueStream
  let hasCalls: Bool
  var opens = 0
  var lanes: [String] = []

  init(_ sessions: ClusterSessions, hasCalls: Bool) {
    self.hasCalls = hasCalls
    stream = QueueStream(sessions, to: QueueName("acme/echo")!) { _ in }
    stream.open(for: self)
  }

  func receiveOpened() {
    opens += 1
    stream.send([QueueRequest(kind: .open)])
  }

  func receive(_ response: QueueResponse) { lanes.append(response.lane) }
  func receiveClosed(_ error: AgentError, isFinal: Bool) {}
  func wake() {}
}

@Suite("An agent's session with a cluster", .timeLimit(.minutes(10)))
struct ClusterSessionTests {
  private let relay = Relay()

  /// Ends the newest line in each step.
  private func refuseLines(_ status: GrpcStatus, code: String = "", steps: Int) {
    for _ in 0..<steps {
      relay.run(steps: 1)
      let visit = relay.opened.last!
      guard let open = visit.frames.last(where: { $0.kind == .message }) else { continue }
      visit.answer(
        SessionFrame(
          kind: .detach, attachment: open.attachment, status: UInt32(status.rawValue), code: code))
    }
  }

  @Test("Idle skills share one stream, and attach in rounds behind a skill with calls")
  func rounds() {
    relay.attach(1_000)
    let busy = relay.attach(1, hasCalls: true)[0]
    relay.run(steps: 2)
    #expect(busy.opens == 1)
    #expect(relay.opened.map { $0.count(.message) } == [257])
    relay.run(steps: 3)
    #expect(relay.opened.map { $0.count(.message) } == [1_001])
  }

  @Test("A long wait for a round does not count as the relay's silence")
  func longWait() {
    let last = relay.attach(45 * 256).last!
    relay.run(steps: 43)
    #expect(last.opens == 0 && !last.stream.isSilent)
    relay.run(steps: 5)
    #expect(last.opens == 1 && !last.stream.isSilent)
    relay.run(steps: 40)
    #expect(last.stream.isSilent)
  }

  @Test("An outage costs one attempt a second, however many skills wait")
  func outage() {
    relay.isDown = true
    let skills = relay.attach(200)
    relay.run(steps: 100)
    #expect(relay.reaches < 20)
    relay.isDown = false
    relay.run(steps: 12)
    #expect(skills.allSatisfy { $0.opens == 1 })
  }

  @Test("A long outage costs ever fewer attempts")
  func longOutage() {
    relay.isDown = true
    relay.attach(1)
    relay.run(steps: 3_000)
    relay.reaches = 0
    relay.run(steps: 400)
    #expect((9...10).contains(relay.reaches))
  }

  @Test("A line moves to the bypass and back alone, and keeps the lane of the agent's own node")
  func bypass() {
    func name(_ lane: String) {
      let nearest = QueueResponse(kind: .nearest, lane: lane).encoded()
      relay.opened.last?.answer(SessionFrame(kind: .message, attachment: 1, data: nearest))
    }
    let skills = relay.attach(2)
    relay.run(steps: 2)
    name("eu")
    relay.routes[0](true)
    relay.run(steps: 2)
    name("us")
    relay.routes[0](false)
    relay.run(steps: 2)
    #expect(skills.map(\.opens) == [3, 1] && skills[0].lanes == ["eu", "eu"])
    #expect(relay.opened.map { $0.count(.message) } == [3, 1])
  }

  @Test("A skill knows the cause of an outage before its first attempt has failed")
  func earlyCause() {
    relay.outage = .silentRelay
    let skill = relay.attach(1)[0]
    relay.run(steps: 1)
    #expect(skill.stream.lastError == .silentRelay)
    relay.run(steps: 1)
    #expect(skill.stream.lastError == nil)
  }

  @Test("A node without sessions gets a stream for each queue")
  func olderNode() {
    relay.attach(2)
    relay.run(steps: 1)
    relay.opened[0].receiver?.receiveEnd(RpcEnd(.unimplemented, ""))
    #expect(
      relay.opened[0].paths.dropFirst() == [QueueService.attach.path, QueueService.attach.path])
  }

  @Test("A new line is judged by the agent's present rights")
  func newRights() {
    relay.attach(1)
    relay.run(steps: 2)
    relay.opened[0].hasOutdatedRights = true
    relay.attach(1)
    relay.run(steps: 2)
    #expect(relay.opened.map { $0.count(.message) } == [1, 2])
  }

  @Test("All lines move to the token of a renewed credential")
  func renewedCredential() {
    relay.attach(2)
    relay.run(steps: 2)
    relay.opened[0].supersede?()
    relay.run(steps: 2)
    #expect(relay.opened.map { $0.count(.message) } == [2, 2])
    #expect(relay.opened[0].receiver == nil)
  }

  @Test("A refused line pauses, also at a node that the agent has left")
  func refusedLine() {
    let skill = relay.attach(1)[0]
    refuseLines(.resourceExhausted, code: "rate_limited", steps: 100)
    #expect((10..<20).contains(skill.opens))
  }

  @Test(
    "A node that lacks capacity is asked ever less often, unless calls wait",
    arguments: ["disk_full", "quota_exceeded"], [false, true])
  func lackOfCapacity(code: String, hasCalls: Bool) {
    let skill = relay.attach(1, hasCalls: hasCalls)[0]
    refuseLines(.unavailable, code: code, steps: 600)
    #expect((hasCalls ? 45...65 : 6...9).contains(skill.opens))
    #expect(skill.stream.lastError?.code == code)
    // A session without lines closes during the longer pauses.
    if hasCalls { #expect(relay.opened.count == 1) }
  }

  @Test("A line that fails at every node moves the session ever less often")
  func flapping() {
    relay.attach(1)
    refuseLines(.unavailable, steps: 600)
    #expect((3...8).contains(relay.opened.count))
  }

  @Test("An agent that closes in an outage holds no stream")
  func closing() {
    relay.isDown = true
    weak let stream = relay.attach(1)[0].stream
    relay.run(steps: 1)
    stream?.close()
    relay.onClose?()
    #expect(stream == nil)
  }
}
