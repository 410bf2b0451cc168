import Base
import Codec
import Glibc
import Grpc
import Loop
import TaskMessages

/// Two agents at their daemons, without an SDK: one asks, the other answers each task at once. Both go on when their daemons
/// end and come back, and count what became of every task.
///   usage: taskload ASKER'S-SOCKET WORKER'S-SOCKET WORKER'S-PEER-ID TASKS AT-A-TIME
///
/// Prints `ended N` now and then; the last line is `done SECONDS`, then the counts of `Tally`, as `name=N`.
@main enum Program {
  static func main() throws {
    prepareProcessForSockets()
    let words = CommandLine.arguments.dropFirst()
    guard words.count == 5, let count = Int(words[4]), let window = Int(words[5]) else {
      print("usage: taskload ASKER'S-SOCKET WORKER'S-SOCKET WORKER'S-PEER-ID TASKS AT-A-TIME")
      exit(2)
    }
    let loop = try EventLoop.start(index: 0)
    let done = Handoff<Void>()
    let tally = Tally(count)
    let asker = Asker(Daemon(loop, words[1]), words[3], tally) { done.put(()) }
    let worker = Worker(Daemon(loop, words[2]), tally)
    let began = loop.call { loop.now.monotonic } ?? .zero
    loop.post {
      worker.subscribe()
      for _ in 0..<min(window, count) { asker.next() }
    }
    _ = done.take()
    let line = loop.call { "\((loop.now.monotonic - began).nanoseconds / 1_000_000) \(tally.text)" }
    print("done \(line ?? "")")
    fflush(nil)
    exit(0)
  }
}

/// What became of the tasks, by the number that stands in each one's message.
final class Tally: @unchecked Sendable {
  let count: Int
  /// Ids by which the asker and the worker know a task.
  var asked: [String]
  var taken: [String]
  var ends: [UInt8]
  var ended = 0
  /// Tasks that the worker got under a second id, ends with another result, and calls that were refused.
  var doubled = 0
  var wrong = 0
  var refused = 0

  init(_ count: Int) {
    self.count = count
    asked = Array(repeating: "", count: count)
    taken = asked
    ends = Array(repeating: 0, count: count)
  }

  func noteEnded() {
    ended += 1
    if ended % 50 == 0 {
      print("ended \(ended)")
      fflush(nil)
    }
  }

  var text: String {
    let once = ends.count { $0 == 1 }
    let alike = zip(asked, taken).count { $0 == $1 && !$0.isEmpty }
    return "tasks=\(count) once=\(once) alike=\(alike) doubled=\(doubled) wrong=\(wrong)"
      + " refused=\(refused)"
  }
}

/// The calls to one daemon. One that fails because the daemon has gone is made again.
final class Daemon: @unchecked Sendable {
  let loop: EventLoop
  private let client: GrpcClient

  init(_ loop: EventLoop, _ path: String) {
    self.loop = loop
    client = GrpcClient(loop: loop, endpoint: .unix(path: path))
  }

  /// `receive` gets each message, `end` hears when the call has ended well; true has it made again.
  func call<Answer: ProtoMessage>(
    _ name: String, _ request: Bytes, _ receive: @escaping (Answer) -> Void,
    refused: @escaping (String) -> Void = { _ in }, end: @escaping () -> Bool = { false }
  ) {
    let listener = Listening<Answer>(receive) { [self] status, message in
      switch status {
      case .ok: if !end() { return }
      case .unavailable, .cancelled, .unknown, .internal: break
      default: return refused(message)
      }
      loop.schedule(after: .milliseconds(20)) { [self] in
        call(name, request, receive, refused: refused, end: end)
      }
    }
    client.ask("/agentanycast.v1.NodeService/" + name, request, listener)
  }
}

/// Hears the answers of one call.
private final class Listening<Answer: ProtoMessage>: GrpcClientHandler {
  private let receive: (Answer) -> Void
  private let end: (GrpcStatus, String) -> Void

  init(_ receive: @escaping (Answer) -> Void, _ end: @escaping (GrpcStatus, String) -> Void) {
    self.receive = receive
    self.end = end
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    if let answer = try? Answer(decoding: bytes) { receive(answer) }
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    end(status, message)
  }
}

/// Sends a task, follows it to its end, and sends the next one.
final class Asker: @unchecked Sendable {
  private let daemon: Daemon
  private let peer: String
  private let tally: Tally
  private let done: () -> Void
  private var begun = 0

  init(_ daemon: Daemon, _ peer: String, _ tally: Tally, _ done: @escaping () -> Void) {
    self.daemon = daemon
    self.peer = peer
    self.tally = tally
    self.done = done
  }

  func next() {
    if tally.ended == tally.count { return done() }
    guard begun < tally.count else { return }
    let number = begun
    begun += 1
    let request = AnycastSendTaskRequest(
      target: .peerID(peer), message: AnycastMessage(role: .user, parts: [part("\(number)")]))
    daemon.call("SendTask", request.framed()) { [self] (answer: AnycastSendTaskResponse) in
      tally.asked[number] = answer.task?.taskID ?? ""
      follow(number)
    } refused: { [self] reason in
      refuse(number, reason)
    }
  }

  private func follow(_ number: Int) {
    let request = AnycastSubscribeTaskUpdatesRequest(taskID: tally.asked[number])
    daemon.call("SubscribeTaskUpdates", request.framed()) {
      [self] (update: AnycastSubscribeTaskUpdatesResponse) in
      guard (4...7).contains(update.status.rawValue) else { return }
      tally.ends[number] += 1
      if update.artifacts.first?.parts != [part("\(number) done")] { tally.wrong += 1 }
    } refused: { [self] reason in
      refuse(number, reason)
    } end: { [self] in
      if tally.ends[number] == 0 { return true }
      tally.noteEnded()
      next()
      return false
    }
  }

  private func refuse(_ number: Int, _ reason: String) {
    if tally.refused == 0 { print("refused \(number): \(reason)") }
    tally.refused += 1
    tally.noteEnded()
    next()
  }
}

/// Completes every task that comes.
final class Worker: @unchecked Sendable {
  private let daemon: Daemon
  private let tally: Tally

  init(_ daemon: Daemon, _ tally: Tally) {
    self.daemon = daemon
    self.tally = tally
  }

  func subscribe() {
    let request = AnycastSubscribeIncomingTasksRequest()
    daemon.call("SubscribeIncomingTasks", request.framed()) {
      [self] (event: AnycastSubscribeIncomingTasksResponse) in
      guard let task = event.task,
        case .textPart(let said)? = task.messages.first?.parts.first?.content,
        let number = Int(said.text), tally.taken.indices.contains(number)
      else { return }
      // A task comes again until the daemon has heard of it.
      if tally.taken[number] == task.taskID { return }
      if !tally.taken[number].isEmpty { tally.doubled += 1 }
      tally.taken[number] = task.taskID
      complete(task.taskID, said.text)
    } end: {
      true
    }
  }

  private func complete(_ taskID: String, _ text: String) {
    let result = AnycastArtifact(artifactID: "1", parts: [part(text + " done")])
    let request = AnycastCompleteTaskRequest(taskID: taskID, artifacts: [result])
    daemon.call("CompleteTask", request.framed()) { (_: AnycastCompleteTaskResponse) in
    } refused: { [self] reason in
      if tally.refused == 0 { print("refused \(taskID): \(reason)") }
      tally.refused += 1
    }
  }
}

private func part(_ text: String) -> AnycastPart {
  AnycastPart(content: .textPart(AnycastTextPart(text: text)))
}
