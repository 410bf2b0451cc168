import AgentBase
import Base
import ChannelMessages
import Codec
import SessionWire

/// The agent's end of one `QueueService/Session` stream: its attachments and its heartbeat. SAFETY: touched on the agent's loop
/// only.
final class NodeSession: RpcReceiver, @unchecked Sendable {
  static let longestHeartbeat = Interval.seconds(2)
  /// A session without attachments stays for so long, as a failed line is soon replaced.
  private static let unusedLife = Interval.seconds(5)
  /// A session that ends sooner counts as a failed attempt, so that it is not opened again in a tight loop.
  private static let probation = Interval.seconds(1)
  /// A first answer that takes longer may be stuck in a proxy that buffers streams.
  private static let lateGreeting = Interval.seconds(1)
  /// An attachment is replaced when so many bytes wait in it. Flow control allows that only with abandoned uploads.
  private static let mostQueuedBytes = 4 * Limits.queueStreamWindow

  enum Event {
    /// The node has answered a heartbeat.
    case answered
    /// The session has outlasted its probation.
    case proven
    case lineFailed
    /// A POLICY has come on an attachment that the agent has left.
    case policy(QueueResponse)
    case unused
    case silent(wasAnswered: Bool)
    case ended(RpcEnd, wasAnswered: Bool)
  }

  private final class Attachment: QueueLine {
    private let number: UInt64
    private let session: NodeSession

    init(_ number: UInt64, of session: NodeSession) {
      self.number = number
      self.session = session
    }

    var node: any NodeAccess { session.node }
    func send(_ requests: [QueueRequest]) { session.send(requests, on: number) }
    func withdraw(lease: UInt64) { session.wire?.withdraw(lease: lease, on: number) }
    func noteFault() { session.report(.lineFailed) }
    func cancel() { if session.remove(number) != nil { session.wire?.detach(number) } }
  }

  let node: any NodeAccess
  private(set) var silence: SilenceWatch
  private(set) var isAnswered = false
  private let loop: any HostLoop
  private var report: (Event) -> Void
  /// Both are nil once the session is closed.
  private var stream: (any RpcStream)?
  private var wire: SessionWire?
  private var users: [UInt64: any LineUser] = [:]
  private var lastNumber: UInt64 = 0
  /// The number of users that ask for each pause between heartbeats.
  private var heartbeats: [Interval: Int] = [:]
  private var pingedAt = Instant.zero
  private var usedAt: Instant
  private var provenAt: Instant?
  private(set) var isSilent = false
  private var ticker: Cancellation?
  private var now: Instant { loop.now.monotonic }

  /// `silence`: that of the session before, whose timeout may have grown.
  init(
    to node: any NodeAccess, _ silence: SilenceWatch, on loop: any HostLoop,
    report: @escaping (Event) -> Void
  ) {
    self.node = node
    self.silence = silence
    self.loop = loop
    self.report = report
    usedAt = loop.now.monotonic
    let opened = node.open(QueueService.session.path, self)
    stream = opened
    wire = SessionWire { opened.send($0) }
    self.silence.since = nil
    ping()
    scheduleTick()
  }

  /// Returns the users of the attachments, who have heard nothing of the end.
  func close() -> [any LineUser] {
    report = { _ in }
    ticker.take()?.cancel()
    wire.take()?.close()
    stream.take()?.cancel()
    defer { users = [:] }
    return orderedUsers
  }

  // MARK: attachments

  private var orderedUsers: [any LineUser] { users.keys.sorted().compactMap { users[$0] } }

  /// The user sends its OPEN before this returns, as the node requires rising numbers.
  func attach(_ user: any LineUser) {
    lastNumber += 1
    users[lastNumber] = user
    let isQuicker: Bool = user.heartbeat < heartbeat
    heartbeats[user.heartbeat, default: 0] += 1
    if isQuicker { scheduleTick() }
    user.receive(Attachment(lastNumber, of: self))
    if isSilent { user.receiveNodeSilence(true) }
  }

  private func remove(_ number: UInt64) -> (any LineUser)? {
    guard let user = users.removeValue(forKey: number) else { return nil }
    heartbeats[user.heartbeat] = heartbeats[user.heartbeat].flatMap { $0 > 1 ? $0 - 1 : nil }
    usedAt = now
    return user
  }

  private func send(_ requests: [QueueRequest], on number: UInt64) {
    guard let wire else { return }
    let now = now
    for request in requests { wire.send(request, on: number, at: now) }
    guard wire.queuedBytes(of: number) > Self.mostQueuedBytes else { return }
    loop.post { [self] in
      guard let user = remove(number) else { return }
      self.wire?.detach(number)
      user.receiveEnd(RpcEnd(.unavailable, "abandoned uploads fill the session", code: "stalled"))
    }
  }

  // MARK: the heartbeat

  func ping() {
    pingedAt = now
    silence.expectAnswer(at: now)
    wire?.ping(stamp: UInt64(clamping: now.nanoseconds))
  }

  private var heartbeat: Interval { heartbeats.keys.min() ?? Self.longestHeartbeat }

  /// A proven session needs no tick before its next heartbeat, unless the one before the last is still unanswered.
  private func scheduleTick() {
    ticker.take()?.cancel()
    if wire == nil { return }
    let isCalm: Bool =
      isAnswered && provenAt == nil && !users.isEmpty && silence.since ?? pingedAt >= pingedAt
    let grid = Interval.milliseconds(Limits.queueTickMilliseconds)
    ticker = loop.schedule(after: isCalm ? pingedAt + heartbeat : now, onGridOf: grid) { [self] in
      tick()
      scheduleTick()
    }
  }

  private func tick() {
    if silence.hasTimedOut(at: now) { return report(.silent(wasAnswered: isAnswered)) }
    let wait = now - (silence.since ?? now)
    if !isAnswered, wait >= Self.lateGreeting { node.doubtStreams() }
    if wait >= Self.longestHeartbeat { setSilent(true) }
    if now - pingedAt >= heartbeat { ping() }
    if now >= provenAt ?? .distantFuture {
      provenAt = nil
      report(.proven)
    }
    if users.isEmpty, now - usedAt > Self.unusedLife { report(.unused) }
  }

  private func setSilent(_ silent: Bool) {
    guard exchange(&isSilent, with: silent) != silent else { return }
    for user in orderedUsers { user.receiveNodeSilence(silent) }
  }

  private func receivePong(_ stamp: UInt64) {
    silence.noteRoundTrip(at: now)
    silence.since = nil
    if isAnswered {
      node.noteHeartbeat(roundTrip: now - min(Instant(nanoseconds: Int64(clamping: stamp)), now))
    } else {
      isAnswered = true
      provenAt = now + Self.probation
      node.noteAnswer()
    }
    report(.answered)
  }

  // MARK: the stream

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    guard let wire else { return }
    setSilent(false)
    do throws(Fault) {
      switch try unsafe wire.receive(bytes, at: now) {
      case .pong(let stamp): return receivePong(stamp)
      case .message(let number, let message):
        if let user = users[number] {
          unsafe user.receiveMessage(message)
        } else if let response = try? unsafe QueueResponse(decoding: message),
          response.kind == .policy
        {
          report(.policy(response))
        }
      case .detach(let frame): remove(frame.attachment)?.receiveEnd(RpcEnd(frame))
      case .ping, nil: break
      }
      // Any frame is a sign of life.
      if isAnswered { silence.since = nil }
    } catch {
      receiveEnd(RpcEnd(.internal, "the node has broken the rules of the session: \(error)"))
    }
  }

  func receiveEnd(_ end: RpcEnd) { report(.ended(end, wasAnswered: isAnswered)) }
}

extension RpcEnd {
  fileprivate init(_ detach: SessionFrame) {
    self.init(
      GrpcStatus(rawValue: UInt8(clamping: detach.status)) ?? .unknown, detach.reason,
      code: detach.code.isEmpty ? nil : detach.code)
  }
}
