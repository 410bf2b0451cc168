import AgentBase

/// The open handles of one hub: leads commands to their members, and events to the program. On the agent's loop.
final class HandleTable {
  /// The thing that a handle stands for in its member.
  enum Subject {
    case call(UInt64)
    case lease(WorkerLease)
    /// A worker, or a caller's probe.
    case whole
  }

  private let turns: HubTurns
  private let sink: (Int64, SkillEvent) -> Void
  private var open: [Int64: (member: any HubMember, subject: Subject)] = [:]
  /// The callbacks for the events of the hub's own handles, which are negative.
  private var listeners: [Int64: (SkillEvent) -> Void] = [:]
  private var onEmpty: (() -> Void)?

  init(_ turns: HubTurns, sink: @escaping (Int64, SkillEvent) -> Void) {
    self.turns = turns
    self.sink = sink
  }

  func add(_ handle: Int64, _ subject: Subject, of member: any HubMember) {
    open[handle] = (member, subject)
  }

  /// Returns a handle for the hub's own use.
  func make(_ listener: @escaping (SkillEvent) -> Void) -> Int64 {
    let handle = LeaseClaim.makeHandle()
    listeners[handle] = listener
    return handle
  }

  func subject(of handle: Int64) -> Subject? { open[handle]?.subject }

  /// Returns nil unless the handle is that of a lease whose handler has not lost it.
  func lease(_ handle: Int64) -> WorkerLease? {
    guard case .lease(let lease)? = open[handle]?.subject, lease.lostAt == nil else { return nil }
    return lease
  }

  /// Returns false if the handle is not open.
  @discardableResult
  func run(_ command: SkillCommand, for handle: Int64) -> Bool {
    guard let (member, subject) = open[handle] else { return false }
    member.run(command, for: subject)
    turns.mark(member)
    return true
  }

  func emit(_ handle: Int64, _ event: SkillEvent) {
    if handle < 0, let listener = listeners[handle] { listener(event) } else { sink(handle, event) }
    turns.flushSoon()
  }

  /// Fails a handle that could not be opened.
  func refuse(_ handle: Int64, _ error: AgentError) {
    emit(handle, .failed(error))
    listeners[handle] = nil
  }

  /// Forgets a handle, with a last event.
  func end(_ handle: Int64, _ event: SkillEvent?) {
    guard open.removeValue(forKey: handle) != nil else { return }
    if let event { emit(handle, event) }
    listeners[handle] = nil
    if open.isEmpty { onEmpty.take()?() }
  }

  func whenEmpty(_ work: @escaping () -> Void) {
    if open.isEmpty { work() } else { onEmpty = work }
  }
}
