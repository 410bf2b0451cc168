import AgentBase
import Base
import ChannelMessages

/// The children of one lease: answers the handler's requests for them, and follows what becomes of them. On the agent's loop.
///
/// A child is in a durable state before the handler gets its key, so the call's last turn knows every job that may exist.
final class LeaseChildren {
  /// The errors that are a job's own outcome, and not that of a wait for it.
  private static let finalCodes: [String] = [
    "call_failed", "invalid_request", "unverified_caller", "cancelled", "dead_letter",
  ]

  private struct Request {
    let handle: Int64
    let key: String
    let changeCount: Int
  }

  private(set) var records: ChildRecords
  /// As in the lease; 0: the queue has no last turns, so it gets the records only with the handler's own states.
  let life: UInt64
  /// The lease has sent the last piece of its result.
  var hasResult: Bool = false
  private let handles: HandleTable
  private var requests: [Request] = []
  /// The keys of the named children that this attempt has asked for, unless their submission has failed.
  private var named: Set<String> = []
  private var storedChangeCount: Int = 0
  /// The changeCount in the interim state that is on its way.
  private var sentChangeCount: Int?
  /// By key: why a child has not got its answer.
  private var failures: [String: AgentError] = [:]
  /// By tag: the handler's open orders about children.
  private var orders: [UInt64: (key: String, abandon: () -> Void)] = [:]

  init(_ records: ChildRecords, life: UInt64, _ handles: HandleTable) {
    self.records = records
    self.life = life
    self.handles = handles
  }

  func has(_ key: String) -> Bool { records[key] != nil }

  // MARK: the handler's requests

  func add(_ child: SavedChild, for handle: Int64) throws(AgentError) {
    // The second use of a name would silently get the first one's result.
    guard !child.isPerUser || named.insert(child.key).inserted else {
      throw AgentError(
        .runtime, "bad_request", "this attempt has started a child of the skill with this name",
        remedy: "give each child its own name, or read a child again through its handle")
    }
    do { try records.add(child) } catch {
      named.remove(child.key)
      throw error
    }
    answer(Request(handle: handle, key: child.key, changeCount: records.changeCount))
  }

  /// Returns whether the host has to send an interim state, and then `noteStoredState` follows.
  func takeDueState() -> Bool {
    guard sentChangeCount == nil, requests.last.map(isDurable) == false else { return false }
    sentChangeCount = records.changeCount
    return true
  }

  func noteStoredState() {
    storedChangeCount = sentChangeCount.take() ?? storedChangeCount
    answerRequests()
  }

  private func isDurable(_ request: Request) -> Bool {
    life == 0 || request.changeCount <= storedChangeCount
  }

  private func answerRequests() { for request in exchange(&requests, with: []) { answer(request) } }

  /// The request waits for the child's answer too, as the child would still show its old question.
  private func answer(_ request: Request) {
    guard let child = records[request.key] else {
      return handles.refuse(
        request.handle, AgentError(.runtime, "not_found", "the child has ended"))
    }
    if let failure = failures[request.key] { return handles.refuse(request.handle, failure) }
    guard isDurable(request), child.answer.isEmpty else { return requests.append(request) }
    let facts: ChildFacts = ChildFacts(
      key: child.key, user: child.user.isEmpty ? nil : child.user, isPerUser: child.isPerUser,
      isStored: child.stage != .unspecified)
    handles.emit(request.handle, .child(facts))
  }

  // MARK: questions

  /// Notes that the lease ends with this child's question. Returns the child; nil: the call does not have it.
  func ask(_ question: String, for key: String) -> SavedChild? {
    records.update(key) { child in
      child.forgetQuestion()
      child.question = question
    }
    return records[key]
  }

  /// Passes on the answers that children have yet to get. They go out even if the handler does not ask for those children.
  func forwardAnswers(over line: ChildLine, wait: Duration) {
    for child in records.all where !child.answer.isEmpty {
      line.answer(child, wait: wait) { [self] failure in
        failures[child.key] = failure
        if failure == nil { records.update(child.key) { $0.forgetQuestion() } }
        answerRequests()
      }
    }
  }

  // MARK: the handler's orders

  /// Follows an order that submits or reads a child. `abandon` runs if the lease ends first.
  func watch(_ tag: UInt64, _ order: CallOrder, deadlineUnix: Int64, abandon: @escaping () -> Void)
  {
    guard let key = order.options.idempotencyKey else { return }
    orders[tag] = (key, abandon)
    guard order.purpose == .start else { return }
    // A repeated submission does not move the deadline of a job that is stored.
    records.update(key) { if $0.stage == .unspecified { $0.deadlineUnix = deadlineUnix } }
  }

  func note(_ stage: SavedChildStage, of tag: UInt64) {
    guard let key = orders[tag]?.key else { return }
    records.update(key) { if $0.isOpen { $0.stage = stage } }
  }

  func endWatch(_ tag: UInt64, after event: SkillEvent?) {
    if case .failed(let error)? = event, Self.finalCodes.contains(error.code), error.reason == nil,
      error != .parentLost
    {
      note(.failed, of: tag)
    }
    guard let key = orders.removeValue(forKey: tag)?.key else { return }
    if records[key]?.stage == .unspecified { named.remove(key) }
  }

  /// The handler has no further use for its children. They go on, unless the call ends too.
  func endLease() {
    for request in exchange(&requests, with: []) { handles.refuse(request.handle, .parentLost) }
    let open: [UInt64: (key: String, abandon: () -> Void)] = exchange(&orders, with: [:])
    for tag in open.keys.sorted() { open[tag]?.abandon() }
  }
}
