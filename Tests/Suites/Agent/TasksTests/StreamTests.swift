import Base
import TaskMessages
import Tasks
import Testing

@Suite("Artifacts in pieces", .timeLimit(.minutes(5)))
struct StreamTests {
  private func open(
    _ rig: inout TaskRig, _ task: String, by i: Int = 1
  ) throws -> TaskSending {
    try rig.call(i) { engine, now, effects throws(TaskFault) in
      try engine.openStream(
        AnycastStreamStart(taskID: task, artifactID: "a", artifactName: "film"), at: now,
        into: &effects)
    }
  }

  private func push(
    _ rig: inout TaskRig, _ sending: TaskSending, _ number: Int32, _ bytes: Int = 64 << 10,
    by i: Int = 1
  ) throws {
    let data = [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: bytes)
    try rig.call(i) { engine, now, effects throws(TaskFault) in
      try engine.send(
        AnycastStreamChunk(sequence: number, data: data), in: sending, at: now, into: &effects)
    }
  }

  private func chunks(_ news: [TaskNews]) -> [Int32] {
    news.compactMap { news in
      if case .stream(let event) = news, case .streamChunk(let chunk)? = event.event {
        chunk.sequence
      } else {
        nil
      }
    }
  }

  @Test("A stream arrives whole and in order, doubled mail or not, also when it is read late")
  func whole() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let sending = try open(&rig, task)
    for number in 0..<Int32(8) {
      try push(&rig, sending, number)
      if number % 3 == 0 { try rig.deliver(times: 2) }
    }
    rig.call(1) { $0.close(sending, .complete, at: $1, into: &$2) }
    #expect(rig.engines[1].state(of: sending) == .ready)
    try rig.deliver(times: 2)
    #expect(rig.engines[1].state(of: sending) == .done)
    try rig.complete(task)
    try rig.deliver()
    for _ in 0..<2 {
      let reader = try rig.engines[0].subscribeToStream(of: task)
      let news = rig.read(reader, at: 0)
      #expect(news.count == 11 && news.last == .end && chunks(news) == Array(0..<8))
    }
  }

  @Test("A sender waits for a slow reader, and nothing is lost")
  func slow() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let reader = try rig.engines[0].subscribeToStream(of: task)
    let sending = try open(&rig, task)
    var (sent, read): (Int32, [Int32]) = (0, [])
    for _ in 0..<60 where read.count < 200 {
      while rig.engines[1].state(of: sending) == .ready, sent < 200 {
        try push(&rig, sending, sent, 256 << 10)
        sent += 1
        try rig.deliver()
      }
      read += chunks(rig.read(reader, at: 0))
      try rig.deliver()
    }
    #expect(sent == 200 && read == Array(0..<200))
  }

  @Test("A stream that nobody reads ends as an error for both agents")
  func unread() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let sending = try open(&rig, task)
    var sent: Int32 = 0
    while rig.engines[1].state(of: sending) == .ready {
      try push(&rig, sending, sent, 1 << 20)
      sent += 1
      try rig.deliver()
    }
    #expect(rig.engines[1].state(of: sending) == .full && sent < 10)
    rig.pass(30)
    try rig.deliver()
    rig.pass(31)
    try rig.deliver()
    guard case .failed(let fault) = rig.engines[1].state(of: sending) else {
      Issue.record("the sender still waits")
      return
    }
    #expect(fault.status == .failedPrecondition)
    let reader = try rig.engines[0].subscribeToStream(of: task)
    guard case .stream(let last)? = rig.read(reader, at: 0).last else {
      Issue.record("nothing is left to read")
      return
    }
    #expect(last.event == .streamEnd(.init(taskID: task, artifactID: "a", reason: .error)))
  }

  @Test("A stream for this daemon's own subscribers ends when nobody reads it")
  func unreadHere() throws {
    var rig = try TaskRig(1)
    let task = try rig.send(to: 0)
    let sending = try open(&rig, task, by: 0)
    var sent: Int32 = 0
    while rig.engines[0].state(of: sending) == .ready {
      try push(&rig, sending, sent, 1 << 20, by: 0)
      sent += 1
    }
    rig.pass(59)
    #expect(rig.engines[0].state(of: sending) == .full)
    rig.pass(1)
    guard case .failed(let fault) = rig.engines[0].state(of: sending) else {
      Issue.record("the sender still waits")
      return
    }
    #expect(fault.status == .aborted)
  }

  @Test("A reader that leaves holds nobody up")
  func leaver() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let slow = try rig.engines[0].subscribeToStream(of: task)
    let quick = try rig.engines[0].subscribeToStream(of: task)
    let sending = try open(&rig, task)
    var sent: Int32 = 0
    while rig.engines[1].state(of: sending) == .ready {
      try push(&rig, sending, sent, 1 << 20)
      sent += 1
      try rig.deliver()
    }
    _ = rig.read(quick, at: 0)
    try rig.deliver()
    #expect(rig.engines[1].state(of: sending) == .full)
    rig.call(0) { $0.unsubscribe(slow, at: $1, into: &$2) }
    try rig.deliver()
    #expect(rig.engines[1].state(of: sending) == .ready)
  }

  @Test("Streams that nobody reads make room for others")
  func crowd() throws {
    var rig = try TaskRig()
    for _ in 0...(Limits.taskStreamsBytes / (3 << 20)) {
      let task = try rig.send()
      try rig.deliver()
      let sending = try open(&rig, task)
      for number in 0..<Int32(3) {
        try push(&rig, sending, number, 1 << 20)
        try rig.deliver()
      }
      rig.call(1) { $0.close(sending, .complete, at: $1, into: &$2) }
      try rig.deliver()
      try rig.complete(task)
      try rig.deliver()
    }
    let task = try rig.send()
    try rig.deliver()
    let sending = try open(&rig, task)
    rig.call(1) { $0.close(sending, .complete, at: $1, into: &$2) }
    try rig.deliver()
    #expect(rig.engines[1].state(of: sending) == .ready)
    rig.pass(31)
    try rig.deliver()
    #expect(rig.engines[1].state(of: sending) == .done)
  }

  @Test("A receiver that has started anew ends the stream")
  func restarted() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let sending = try open(&rig, task)
    try push(&rig, sending, 0)
    try rig.deliver()
    rig.restart(0)
    try push(&rig, sending, 1)
    try rig.deliver()
    guard case .failed = rig.engines[1].state(of: sending) else {
      Issue.record("the sender does not hear of it")
      return
    }
  }
}
