import Base
import Codec
import P2P
import TaskMessages
import Tasks
import Testing

/// Daemons without a network: mail is delivered when a test says so.
struct TaskRig {
  var engines: [TaskEngine] = []
  var disks: [[String: [UInt8]]] = []
  let ids: [PeerID]
  var mail: [(from: Int, mail: TaskMail)] = []
  var reached: [PeerID] = []
  var searches: [String] = []
  /// Applied to the settings of each daemon that starts.
  var configure: (inout TaskSettings) -> Void
  var seconds: Int64 = 0
  private var starts = 0

  var now: Now {
    let at = Instant.zero + .seconds(1_000 + seconds)
    return Now(monotonic: at, wall: at + .seconds(1_700_000_000))
  }

  /// Connected with each other, unless `isApart`.
  init(
    _ count: Int = 2, isApart: Bool = false,
    configure: @escaping (inout TaskSettings) -> Void = { _ in }
  ) throws {
    self.configure = configure
    ids = try (0..<count).map { i in
      try PeerID(
        bytes: [0x00, 0x24, 0x08, 0x01, 0x12, 0x20] + [UInt8](repeating: UInt8(i + 1), count: 32))
    }
    for i in ids.indices {
      disks.append([:])
      engines.append(start(i))
    }
    if !isApart { for i in ids.indices { connect(i) } }
  }

  private mutating func start(_ i: Int) -> TaskEngine {
    starts += 1
    var settings = TaskSettings(own: ids[i], seed: [UInt8](repeating: UInt8(starts), count: 32))
    configure(&settings)
    var engine = TaskEngine(settings: settings)
    for (name, value) in disks[i] { engine.load(name, value) }
    var effects = TaskEffects()
    engine.finishLoading(at: now, into: &effects)
    carryOut(effects, i)
    return engine
  }

  /// Ends a daemon; the next one has its rows.
  mutating func restart(_ i: Int, connects: Bool = true) {
    disconnect(i)
    engines[i] = start(i)
    if connects { connect(i) }
  }

  mutating func disconnect(_ i: Int) {
    for other in ids.indices where other != i {
      call(i) { [ids] in $0.receiveLost(ids[other], at: $1, into: &$2) }
      call(other) { [ids] in $0.receiveLost(ids[i], at: $1, into: &$2) }
    }
  }

  mutating func connect(_ i: Int) {
    for other in ids.indices where other != i {
      call(i) { [ids] in $0.receiveConnected(ids[other], at: $1, into: &$2) }
      call(other) { [ids] in $0.receiveConnected(ids[i], at: $1, into: &$2) }
    }
  }

  @discardableResult
  mutating func call<T, E: Error>(
    _ i: Int, _ body: (inout TaskEngine, Now, inout TaskEffects) throws(E) -> T
  ) throws(E) -> T {
    var effects = TaskEffects()
    let result = try body(&engines[i], now, &effects)
    carryOut(effects, i)
    return result
  }

  private mutating func carryOut(_ effects: TaskEffects, _ i: Int) {
    for row in effects.rows { disks[i][row.name] = row.value }
    mail += effects.mail.map { (i, $0) }
    reached += effects.reach
    searches += effects.searches
  }

  /// Delivers mail until there is none, `times` as often as needed.
  mutating func deliver(times: Int = 1) throws {
    while !mail.isEmpty {
      let (from, next) = mail.removeFirst()
      guard let to = ids.firstIndex(of: next.peer) else { continue }
      for _ in 0..<times {
        for bytes in next.envelopes {
          let envelope = try AnycastEnvelope(decoding: bytes)
          call(to) { [ids] in $0.receive(envelope, from: ids[from], at: $1, into: &$2) }
        }
      }
    }
  }

  mutating func pass(_ seconds: Int64) {
    self.seconds += seconds
    for i in engines.indices { call(i) { $0.receiveTick(at: $1, into: &$2) } }
  }

  // MARK: what agents do

  mutating func send(_ text: String = "hi", from: Int = 0, to: Int = 1, skill: String? = nil) throws
    -> String
  {
    var request = TaskRequest(to: .peer(ids[to]), rigText(text))
    if let skill {
      request.skillID = skill
      request.isMovable = true
    }
    return try call(from) { engine, now, effects throws(TaskFault) in
      try engine.send(request, at: now, into: &effects)
    }.taskID
  }

  mutating func report(
    _ task: String, _ status: AnycastTaskStatus, _ text: String? = nil, by i: Int = 1
  ) throws {
    try call(i) { engine, now, effects throws(TaskFault) in
      try engine.report(task, status, text.map(rigText), at: now, into: &effects)
    }
  }

  mutating func complete(_ task: String, _ result: String = "done", by i: Int = 1) throws {
    let artifact = AnycastArtifact(artifactID: "1", name: "r", parts: rigText(result).parts)
    try call(i) { engine, now, effects throws(TaskFault) in
      try engine.complete(task, [artifact], at: now, into: &effects)
    }
  }

  /// An envelope as upstream's daemon sends it, or a hostile one.
  mutating func say(
    _ payload: AnycastEnvelope.Payload, id: String, sequence: UInt64 = 0, from: Int, to: Int
  ) {
    let envelope = AnycastEnvelope(envelopeID: id, payload: payload, sequence: sequence)
    call(to) { [ids] in $0.receive(envelope, from: ids[from], at: $1, into: &$2) }
  }

  /// All that a subscription has to tell.
  mutating func read(_ subscription: TaskSubscription, at i: Int) -> [TaskNews] {
    var out: [TaskNews] = []
    while let news = call(i, { $0.next(for: subscription, at: $1, into: &$2) }) {
      out.append(news)
      if news == .end { break }
    }
    return out
  }

  /// The ids of the tasks that a subscription has to tell.
  mutating func take(_ subscription: TaskSubscription, at i: Int = 1) -> [String] {
    read(subscription, at: i).compactMap {
      if case .task(let task) = $0 { task.taskID } else { nil }
    }
  }

  mutating func subscribe(at i: Int = 1, skills: Set<String> = []) throws -> TaskSubscription {
    let made = try engines[i].subscribeToIncoming()
    call(i) { $0.setSkills(skills, of: made, at: $1, into: &$2) }
    return made
  }

  mutating func exit(_ subscription: TaskSubscription, at i: Int = 1) {
    call(i) { $0.unsubscribe(subscription, at: $1, into: &$2) }
  }

  mutating func answer(_ task: String, _ text: String) throws {
    _ = try call(0) { engine, now, effects throws(TaskFault) in
      try engine.answer(task, rigText(text), at: now, into: &effects)
    }
  }

  /// Whether a task has this status at its sender, with this reason.
  func hasEnded(_ task: String, _ status: AnycastTaskStatus, _ reason: String) throws -> Bool {
    let found = try engines[0].task(task)
    return found.status == status && found.messages.last == TaskRig.said(reason)
  }

  /// A reason as an agent reads it.
  static func said(_ text: String) -> AnycastMessage {
    AnycastMessage(role: .agent, parts: rigText(text).parts)
  }

  func status(_ task: String, at i: Int) throws -> AnycastTaskStatus {
    try engines[i].task(task).status
  }

  /// Payloads of the mail that waits, acknowledgements left out.
  func said() throws -> [AnycastEnvelope.Payload] {
    try mail.flatMap(\.mail.envelopes).compactMap { bytes in
      let payload = try AnycastEnvelope(decoding: bytes).payload
      if case .ack? = payload { return nil }
      return payload
    }
  }
}

func rigText(_ text: String) -> AnycastMessage {
  AnycastMessage(
    role: .user, parts: [AnycastPart(content: .textPart(AnycastTextPart(text: text)))])
}
