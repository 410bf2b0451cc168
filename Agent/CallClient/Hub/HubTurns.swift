import AgentBase
import Base
import MLSCrypto

/// A caller or a worker, as its hub sees it.
protocol HubMember: AnyObject {
  var seat: HubTurns.Seat { get set }
  /// The time of the wall clock until which the member needs no tick, unless it is marked; nil: it needs the next one.
  var sleepsUntil: Instant? { get }
  func run(_ command: SkillCommand, for subject: HandleTable.Subject)
  func tick()
  /// Sends what has gathered, and reports events.
  func flush()
}

/// Decides when the members of a hub run. A member with input is flushed once, after all input at hand, and is then ticked
/// until it sleeps. A sleeping member costs no time. An idle worker sleeps until it gets a response or a command, or until
/// its queue key or its credential is due. SAFETY: touched on the agent's loop only.
final class HubTurns: @unchecked Sendable {
  /// The state that this type keeps in each member.
  struct Seat {
    /// 0: the member is not in the hub.
    fileprivate var number: UInt64 = 0
    fileprivate var isMarked = false
    fileprivate var isAwake = false
    /// The member's earliest entry in `alarms`.
    fileprivate var alarm = Instant.distantFuture
  }

  private let loop: any HostLoop
  /// Follows each batch of events, so that a program on another thread is woken once for it.
  private let endBatch: () -> Void
  private var members: [UInt64: any HubMember] = [:]
  private var lastNumber: UInt64 = 0
  private var marked = Fifo<any HubMember>()
  private var awake: [any HubMember] = []
  /// By the wall clock, which keys and credentials follow.
  private var alarms = DueHeap<UInt64>()
  /// `flush` runs or is posted.
  private var willFlush = false
  /// Runs once, when the next member wakes.
  var onWake: (() -> Void)?

  init(on loop: any HostLoop, endBatch: @escaping () -> Void) {
    self.loop = loop
    self.endBatch = endBatch
  }

  var isEmpty: Bool { members.isEmpty }

  /// Whether no member needs a tick within this time, unless it is marked.
  func sleeps(for time: Interval) -> Bool {
    awake.isEmpty && alarms.next ?? .distantFuture > loop.now.wall + time
  }

  func add(_ member: any HubMember) {
    lastNumber += 1
    member.seat.number = lastNumber
    members[lastNumber] = member
    mark(member)
  }

  func remove(_ member: any HubMember) {
    members[exchange(&member.seat.number, with: 0)] = nil
    guard members.isEmpty else { return }
    awake = []
    alarms = DueHeap()
  }

  func mark(_ member: any HubMember) {
    var seat = member.seat
    guard seat.number != 0, !exchange(&seat.isMarked, with: true) else { return }
    if !exchange(&seat.isAwake, with: true) {
      awake.append(member)
      onWake.take()?()
    }
    member.seat = seat
    marked.append(member)
    flushSoon()
  }

  func flushSoon() {
    if !exchange(&willFlush, with: true) { loop.post { [self] in batch {} } }
  }

  /// Runs the work, and then flushes the members that it has marked.
  func batch(_ work: () -> Void) {
    willFlush = true
    CipherSuite.sharingOneContext {
      work()
      while let member = marked.pop() {
        member.seat.isMarked = false
        member.flush()
      }
    }
    willFlush = false
    endBatch()
  }

  func tick() {
    batch {
      while let number = alarms.take(loop.now.wall) {
        guard let member = members[number] else { continue }
        member.seat.alarm = .distantFuture
        mark(member)
      }
      for member in awake where member.seat.number != 0 { member.tick() }
    }
    awake = awake.filter { $0.seat.number != 0 && !putToSleep($0) }
  }

  private func putToSleep(_ member: any HubMember) -> Bool {
    guard let end = member.sleepsUntil else { return false }
    member.seat.isAwake = false
    if end < member.seat.alarm {
      member.seat.alarm = end
      alarms.set(end, member.seat.number)
    }
    return true
  }
}
