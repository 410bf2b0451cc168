internal import AgentKit
internal import FoundationEssentials
internal import Glibc

struct Answer: Sendable {
  private static let empty = Array("{}".utf8)
  var json = Answer.empty
  var data: [UInt8] = []
  var isFault = false
  /// The place in its channel of a message that was sent.
  var place: Int64 = 0

  init(_ fields: [String: JSONValue] = [:], data: [UInt8] = []) {
    if !fields.isEmpty, let text = try? JSONEncoder().encode(fields) { json = [UInt8](text) }
    self.data = data
  }
  init(_ error: AgentError) {
    self.init([
      "kind": .string(error.kind.rawValue), "code": .string(error.code),
      "message": .string(error.description), "remedy": .string(error.remedy),
      "reason": .string(error.reasonName),
    ])
    isFault = true
  }
}

extension Answer {
  static let end = Answer(["end": .bool(true)])

  init(json: String) { self.json = Array(json.utf8) }

  init(_ receipt: Receipt) {
    json = Array("{\"sequence\":\(receipt.sequence)}".utf8)
    place = Int64(receipt.sequence)
  }

  /// The answer to `next`. A `JSONValue` would round the sequence.
  init(_ message: AgentMessage) {
    struct Fields: Encodable {
      let sequence: UInt64
      let sender: String
      let member: JSONValue
    }
    let fields = Fields(
      sequence: message.sequence, sender: message.sender, member: JSONValue(message.member))
    if let text = try? JSONEncoder().encode(fields) { json = [UInt8](text) }
    data = message.data
  }

  /// Writes for each message its place (8 bytes), its sender's name and its data, both behind 4 bytes of length; little-endian.
  init(_ messages: [AgentMessage]) {
    data.reserveCapacity(messages.reduce(0) { $0 + $1.data.count + 64 })
    for one in messages {
      append(one.sequence)
      append(UInt32(one.sender.utf8.count))
      data += one.sender.utf8
      append(UInt32(one.data.count))
      data += one.data
    }
  }

  /// The form of `posthouse_take_with_members`.
  init(_ messages: [AgentMessage], _ origins: Origins) {
    data.reserveCapacity(messages.reduce(512) { $0 + $1.data.count + 16 })
    var last: AgentMessage?
    for one in messages {
      let isSame = last?.sender == one.sender && last?.member == one.member
      let origin = isSame ? [] : origins.json(of: one)
      if !isSame { last = one }
      append(one.sequence)
      append(UInt32(origin.count))
      append(UInt32(one.data.count))
      data += origin
      data += one.data
    }
  }

  private mutating func append(_ value: some FixedWidthInteger) {
    withUnsafeBytes(of: value.littleEndian) { data.append(contentsOf: $0) }
  }
}

/// Waits for one call, or for all.
private final class Bell {
  let changed = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
  var waiting = 0

  init() {
    var attributes = pthread_condattr_t()
    pthread_condattr_init(&attributes)
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
    pthread_cond_init(changed, &attributes)
  }

  deinit {
    pthread_cond_destroy(changed)
    changed.deallocate()
  }
}

/// Calls under way, by ticket. The callers' threads wait on a condition; tasks of this process do the work.
/// SAFETY: everything below is touched with the mutex held.
final class Calls: @unchecked Sendable {
  static let shared = Calls()
  private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
  /// Callers that wait, by ticket.
  private var bells: [Int64: Bell] = [:]
  /// Only for wanted tickets that have no answer yet.
  private var callbacks: [Int64: Callback] = [:]
  private var answers: [Int64: Answer] = [:]
  private var tasks: [Int64: Task<Void, Never>] = [:]
  /// Calls whose answers somebody wants.
  private var wanted: Set<Int64> = []
  private var last: Int64 = 0
  /// Ended calls for the one that waits for all; nil: nobody does.
  private var ended: [Int64]?
  private let objects = Objects()

  private init() { pthread_mutex_init(mutex, nil) }

  private func locked<T>(_ work: () -> T) -> T {
    pthread_mutex_lock(mutex)
    defer { pthread_mutex_unlock(mutex) }
    return work()
  }

  private func makeTicket() -> Int64 {
    locked {
      last += 1
      wanted.insert(last)
      return last
    }
  }

  func post(_ channel: Int64, _ data: [UInt8], _ durability: Durability) -> Int64 {
    let ticket = makeTicket()
    guard let open = objects.channel(channel) else {
      finish(ticket, Answer(AgentError.noObject))
      return ticket
    }
    let isWanted: @Sendable () -> Bool = { [self] in locked { wanted.contains(ticket) } }
    open.channel.post(data, durability, isWanted: isWanted) { [self] result in
      switch result {
      case .success(let receipt): finish(ticket, Answer(receipt))
      case .failure(let error): finish(ticket, Answer(error))
      }
    }
    return ticket
  }

  /// Fills `places` for the first messages that were sent, and returns their number; the next one waits, or has failed.
  func takePlaces(
    _ tickets: UnsafeBufferPointer<Int64>, _ places: UnsafeMutablePointer<Int64>
  ) -> Int {
    locked {
      for (index, ticket) in tickets.enumerated() {
        guard let place = answers[ticket]?.place, place > 0 else { return index }
        _ = take(ticket)
        places[index] = place
      }
      return tickets.count
    }
  }

  func messages(
    _ channel: Int64, _ most: Int, acknowledges: Bool, withMembers: Bool = false
  ) -> Int64 {
    let ticket = makeTicket()
    guard let open = objects.channel(channel) else {
      finish(ticket, Answer(AgentError.noObject))
      return ticket
    }
    @Sendable func answer(_ messages: [AgentMessage]) -> Answer {
      withMembers ? Answer(messages, open.origins) : Answer(messages)
    }
    do throws(AgentError) {
      if let messages = try open.nextReady(atMost: most, acknowledges: acknowledges) {
        finish(ticket, answer(messages))
        return ticket
      }
    } catch {
      finish(ticket, Answer(error))
      return ticket
    }
    Task.detached { [self] in
      do throws(AgentError) {
        let messages = try await open.next(atMost: most, acknowledges: acknowledges)
        finish(ticket, messages.map(answer) ?? .end)
      } catch {
        finish(ticket, Answer(error))
      }
    }
    return ticket
  }

  /// When the mark cannot be written, the next one covers these messages too.
  func read(_ channel: Int64, _ count: Int) {
    try? objects.channel(channel)?.channel.messages.acknowledge(count)
  }

  func begin(_ method: String, _ json: String, _ data: [UInt8]) -> Int64 {
    let ticket = makeTicket()
    let task = Task.detached { [self] in
      let answer: Answer
      do throws(AgentError) {
        answer = try await objects.run(method, CallFields(json), data)
      } catch {
        answer = Answer(error)
      }
      finish(ticket, answer)
    }
    locked { if wanted.contains(ticket), answers[ticket] == nil { tasks[ticket] = task } }
    return ticket
  }

  private func finish(_ ticket: Int64, _ answer: Answer) {
    locked {
      tasks[ticket] = nil
      guard wanted.contains(ticket) else { return }
      answers[ticket] = answer
      callbacks.removeValue(forKey: ticket)?.run()
      if let bell = bells[ticket] { pthread_cond_broadcast(bell.changed) }
      if ended == nil { return }
      ended?.append(ticket)
      if let bell = bells[Calls.all] { pthread_cond_broadcast(bell.changed) }
    }
  }

  func notify(_ ticket: Int64, _ callback: Callback?) {
    locked {
      guard wanted.contains(ticket) else { return }
      if answers[ticket] == nil { callbacks[ticket] = callback } else { callback?.run() }
    }
  }

  /// Calls that ended since the last time; nil: none yet.
  private func takeEnded() -> Answer? {
    guard let list = ended, !list.isEmpty else {
      ended = ended ?? []
      return nil
    }
    ended = []
    return Answer(["tickets": .array(list.map { .number(Double($0)) })])
  }

  /// Stands for all calls in the place of a ticket.
  private static let all: Int64 = 0

  /// nil: not yet.
  func wait(_ ticket: Int64, _ milliseconds: Int32) -> Answer? {
    var until = timespec()
    clock_gettime(CLOCK_MONOTONIC, &until)
    until.tv_nsec += Int(milliseconds % 1_000) * 1_000_000
    until.tv_sec += Int(milliseconds) / 1_000 + until.tv_nsec / 1_000_000_000
    until.tv_nsec %= 1_000_000_000
    return locked {
      if let answer = take(ticket) { return answer }
      if milliseconds <= 0 { return nil }
      let bell = bells[ticket] ?? Bell()
      bells[ticket] = bell
      bell.waiting += 1
      defer {
        bell.waiting -= 1
        if bell.waiting == 0 { bells[ticket] = nil }
      }
      while true {
        let isLate = pthread_cond_timedwait(bell.changed, mutex, &until) == ETIMEDOUT
        if let answer = take(ticket) { return answer }
        if isLate { return nil }
      }
    }
  }

  private func take(_ ticket: Int64) -> Answer? {
    if ticket == Calls.all { return takeEnded() }
    guard let answer = answers.removeValue(forKey: ticket) else { return nil }
    wanted.remove(ticket)
    return answer
  }

  /// Nobody waits for it any more. A call for the next message is not to be given up: the message may have been taken.
  func cancel(_ ticket: Int64) {
    let task = locked {
      answers[ticket] = nil
      callbacks[ticket] = nil
      wanted.remove(ticket)
      return tasks.removeValue(forKey: ticket)
    }
    task?.cancel()
  }
}

/// The JSON object of a call.
struct CallFields: Sendable {
  private let values: [String: JSONValue]
  /// The object's text, which has the digits that a `JSONValue` rounds. Empty for a nested object.
  private var json = Data()
  private init(_ values: [String: JSONValue]) { self.values = values }
  init(_ json: String) {
    self.json = Data(json.utf8)
    values = (try? JSONDecoder().decode([String: JSONValue].self, from: self.json)) ?? [:]
  }
  func text(_ name: String) -> String? {
    if case .string(let value) = values[name] { value } else { nil }
  }
  func number(_ name: String) -> Double? {
    if case .number(let value) = values[name] { value } else { nil }
  }
  func required(_ name: String) throws(AgentError) -> String {
    guard let value = text(name) else { throw AgentError.lacks(name) }
    return value
  }
  /// For a field whose absence weakens a check: a value of another type is refused, and not taken as absent.
  func optional(_ name: String) throws(AgentError) -> String? {
    switch values[name] {
    case nil, .null: return nil
    case .string(let value): return value
    default: throw AgentError(.runtime, "bad_request", "'\(name)' must be a string")
    }
  }
  /// The same for a flag.
  func optionalFlag(_ name: String) throws(AgentError) -> Bool? {
    switch values[name] {
    case nil, .null: return nil
    case .bool(let value): return value
    default: throw AgentError(.runtime, "bad_request", "'\(name)' must be true or false")
    }
  }
  /// The same for a number.
  func optionalNumber(_ name: String) throws(AgentError) -> Double? {
    switch values[name] {
    case nil, .null: return nil
    case .number(let value): return value
    default: throw AgentError(.runtime, "bad_request", "'\(name)' must be a number")
    }
  }
  /// The same for an object of strings.
  func optionalStrings(_ name: String) throws(AgentError) -> [String: String] {
    let found = strings(name)
    switch values[name] {
    case nil, .null: return [:]
    case .object(let object) where object.count == found.count: return found
    default: throw AgentError(.runtime, "bad_request", "'\(name)' must be an object of strings")
    }
  }
  func strings(_ name: String) -> [String: String] {
    guard case .object(let object) = values[name] else { return [:] }
    return object.compactMapValues { if case .string(let value) = $0 { value } else { nil } }
  }
  func list(_ name: String) -> [CallFields] {
    guard case .array(let array) = values[name] else { return [] }
    return array.compactMap { if case .object(let object) = $0 { CallFields(object) } else { nil } }
  }
  func flag(_ name: String) -> Bool? {
    if case .bool(let value) = values[name] { value } else { nil }
  }
  /// A whole number. One beyond 2^53 counts as that, so that no input traps.
  func integer(_ name: String) -> Int? {
    number(name).map { Int(max(-0x1p53, min($0, 0x1p53))) }
  }
  /// The field `sequence` with all its 64 bits: a number, or a string of digits.
  func sequence() throws(AgentError) -> UInt64 {
    struct Fields: Decodable { let sequence: UInt64 }
    if let digits = text("sequence") {
      guard let sequence = UInt64(digits) else {
        throw AgentError(.runtime, "bad_request", "'sequence' must be a whole number of 64 bits")
      }
      return sequence
    }
    if let fields = try? JSONDecoder().decode(Fields.self, from: json) { return fields.sequence }
    return UInt64(max(0, min(number("sequence") ?? 0, 0x1p63)))
  }
  func timeout(else seconds: Double) -> Duration {
    .seconds(max(0, min(number("timeout") ?? seconds, 1e9)))
  }
  /// A minute when the caller names none.
  var timeout: Duration { timeout(else: 60) }
  var givenTimeout: Duration? { number("timeout") == nil ? nil : timeout }
  func id(_ name: String) -> Int64 { Int64(integer(name) ?? 0) }
}
