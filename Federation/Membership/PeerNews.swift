public import Base

/// Decides which periodic polls of other nodes can be skipped.
///
/// A node counts the changes of each topic that others poll, and its answers to replication heartbeats and to pings carry the
/// counters. A poll is skipped while it would repeat a completed one: the same request, the same counter, and answers without a
/// gap since. Whenever that is not known, as with an older or a silent node, the poll is made.
///
/// A node is *far* if it names another region and the profile is `wan`. A near follower that gets writes is polled at the full
/// pace, as only far owners get the counters with every answer. The first change after an idle period is polled up to 2 s later
/// than at the full pace. Revocations, admin tokens, policies, signing keys and maps are also pushed at once; limits and stored
/// bytes are not.
public struct PeerNews: Sendable {
  /// The time for which an answer speaks for a far node: one and a half of the longest heartbeat interval.
  public static let life = Interval.seconds(2)
  /// The same for a near node: its heartbeat interval and a fifth, so that polls and pings resume with the first late answer.
  private static let nearLife = Interval.milliseconds(Limits.replicationProbeMilliseconds * 6 / 5)

  /// A poll, with what was known before it began.
  public struct Poll: Sendable {
    fileprivate let peer: NodeID
    fileprivate let topic: Int
    /// nil: the peer's counter was not known, so the poll spares no later one.
    fileprivate let version: Version?
    fileprivate let began: Instant
  }

  fileprivate struct Version: Equatable, Sendable {
    let streak: UInt64
    let counter: UInt32
    let request: [UInt8]
  }

  private struct Answer: Sendable {
    /// Names the answers of one process that have come without a gap or a failure.
    let streak: UInt64
    let run: UInt64
    let counters: [UInt32]
    let at: Instant
    let source: Source
  }

  private enum Source: Equatable, Sendable {
    case heartbeat
    /// `life` is the time for which the answer speaks for its node.
    case ping(life: Interval)
  }

  private struct Peer: Sendable {
    var answer: Answer?
    /// The last request or answer.
    var heardAt = Instant.zero
    /// The last completed poll of each topic.
    var polls: [Int: Poll] = [:]
  }

  /// This node's changes, by topic.
  public private(set) var counters: [UInt32]
  private var states: [Int: [UInt8]] = [:]
  private var peers: [NodeID: Peer] = [:]
  private var far: Set<NodeID> = []
  private var lastStreak: UInt64 = 0

  public init(topics: Int) { counters = Array(repeating: 0, count: topics) }

  public func isFar(_ peer: NodeID) -> Bool { far.contains(peer) }

  /// Takes the other nodes. `far`: those among them whose heartbeats have the slower pace between regions.
  public mutating func receive(peers all: Set<NodeID>, far: Set<NodeID>) {
    peers = Dictionary(uniqueKeysWithValues: all.map { ($0, peers[$0] ?? Peer()) })
    self.far = far
  }

  // MARK: this node's changes

  public mutating func noteChange(of topic: Int) { counters[topic] &+= 1 }

  /// Counts a change if `state` differs from the topic's last one.
  public mutating func publish(_ state: [UInt8], of topic: Int) {
    if states.updateValue(state, forKey: topic) != state { noteChange(of: topic) }
  }

  // MARK: heartbeats

  public mutating func receiveRequest(from peer: NodeID, at now: Instant) {
    peers[peer]?.heardAt = now
  }

  /// `run` names the peer's process. An older version sends no counters, and a near node sends them only for heartbeats.
  public mutating func receiveAnswer(
    from peer: NodeID, run: UInt64, counters: [UInt32], at now: Instant
  ) {
    if counters.isEmpty { return receiveFailure(of: peer) }
    store(counters, of: peer, run: run, from: .heartbeat, at: now)
    peers[peer]?.heardAt = now
  }

  /// Takes the answer to a ping, of which one leaves in each `interval`. Pings speak for a peer that gets no heartbeats,
  /// such as one of the same zone, which follows none of this node's slots.
  public mutating func receivePong(
    from peer: NodeID, run: UInt64, counters: [UInt32], interval: Interval, at now: Instant
  ) {
    guard answeredAt(peer, at: now) == nil else { return }
    let life = Interval(nanoseconds: interval.nanoseconds * 3 / 2)
    store(counters, of: peer, run: run, from: .ping(life: life), at: now)
  }

  private mutating func store(
    _ counters: [UInt32], of peer: NodeID, run: UInt64, from source: Source, at now: Instant
  ) {
    lastStreak += 1
    let streak = freshAnswer(of: peer, at: now).flatMap { $0.run == run ? $0.streak : nil }
    peers[peer]?.answer = Answer(
      streak: streak ?? lastStreak, run: run, counters: counters, at: now, source: source)
  }

  public mutating func receiveFailure(of peer: NodeID) { peers[peer]?.answer = nil }

  /// The time of the peer's last answer to a heartbeat; nil: none speaks for it any more.
  public func answeredAt(_ peer: NodeID, at now: Instant) -> Instant? {
    freshAnswer(of: peer, at: now).flatMap { $0.source == .heartbeat ? $0.at : nil }
  }

  /// The time of a far peer's last request or answer; zero without one, and for a near peer.
  public func heardAt(_ peer: NodeID) -> Instant {
    isFar(peer) ? peers[peer]?.heardAt ?? .zero : .zero
  }

  private func freshAnswer(of peer: NodeID, at now: Instant) -> Answer? {
    guard let answer = peers[peer]?.answer else { return nil }
    let life =
      switch answer.source {
      case .heartbeat: isFar(peer) ? Self.life : Self.nearLife
      case .ping(let life): life
      }
    return now - answer.at <= life ? answer : nil
  }

  // MARK: polls

  /// Returns the poll to make, or nil if it would repeat one that began less than `refresh` ago.
  public func poll(
    _ topic: Int, of peer: NodeID, request: [UInt8], refresh: Interval, at now: Instant
  ) -> Poll? {
    guard let answer = freshAnswer(of: peer, at: now), topic < answer.counters.count else {
      return Poll(peer: peer, topic: topic, version: nil, began: now)
    }
    let version = Version(streak: answer.streak, counter: answer.counters[topic], request: request)
    if let last = peers[peer]?.polls[topic], last.version == version, now - last.began < refresh {
      return nil
    }
    return Poll(peer: peer, topic: topic, version: version, began: now)
  }

  /// Notes that a poll has succeeded, and has left nothing to fetch.
  public mutating func complete(_ poll: Poll) { peers[poll.peer]?.polls[poll.topic] = poll }
}
