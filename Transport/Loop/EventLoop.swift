public import Base
internal import CSys
internal import Report
internal import Synchronization

/// Something with a descriptor on a loop. Registered sources are kept alive by their loop.
open class EventSource: @unchecked Sendable {
  public unowned(unsafe) final let loop: EventLoop
  /// On the loop's list of things to flush.
  public internal(set) final var isDirty = false
  final var index = -1

  public init(loop: EventLoop) { self.loop = loop }

  /// Epoll events arrived.
  open func receiveReady(_ mask: UInt32) {}
  /// Called once at the end of a turn after `markDirty`.
  open func flush() {}
  /// The budget of the last turn was used up; go on reading.
  open func readOn() {}
  /// Acknowledge bytes that were read a moment ago and are not answered.
  open func acknowledge() {}
  /// The loop ends: give up the descriptor.
  open func receiveLoopStopped() {}

  @inline(__always) public final func markDirty() {
    if isDirty { return }
    isDirty = true
    loop.addDirty(self)
  }
}

/// One thread, one epoll set. Everything registered here runs only on that thread; `post`, `stop` and
/// `isCurrent` may be called from any.
///
/// A turn: posts, events, due timers; then `onTurnEnd`; then one flush of every dirty source. Between two turns a new
/// thread may take the loop over: see `runAfterTurn`.
public final class EventLoop: @unchecked Sendable {
  public let index: Int
  private let threadName: String
  private let clock: WallClock
  /// Both clocks, read once per turn. Other threads read the `WallClock`.
  public private(set) var now: Now
  /// Called after everything of a turn is handled and before sources are flushed, and again when a flush
  /// has made new work. May itself make sources dirty; must be cheap when there is nothing to do.
  public var onTurnEnd: (() -> Void)?

  private struct Inbox {
    var posts: [@Sendable () -> Void] = []
    var ended = false
  }
  private let inbox = Lock(Inbox())
  /// The posts that are being run. The array trades places with the inbox's, so that neither is allocated again.
  private var running: [@Sendable () -> Void] = []
  /// Only a post to a sleeping loop costs a system call.
  private let isAsleep = Atomic(false)
  private let epoll: Int32
  private let wakeup: Int32
  private var timers = TimerHeap()
  private var dirty: [EventSource] = []
  private var flushing: [EventSource] = []
  private var readers: [EventSource] = []
  /// Sources that have read: those of one moment, and when they are asked to acknowledge; those since.
  private var acknowledging: [EventSource] = []
  private var acknowledgeAt = Int64.max
  private var unacknowledged: [EventSource] = []
  /// An answer that leaves within this time carries the acknowledgement; later, a peer that waits for it would lose time.
  private static let answerNanoseconds: Int64 = 1_000_000
  private(set) var sources: [EventSource?] = []
  var routeWatcher: RouteWatcher?
  var silentAddresses: SilentAddresses = SilentAddresses()
  private var freePlaces: [Int] = []
  /// Sources closed in this turn: events of the same batch may still name them.
  private var graveyard: [EventSource] = []
  private var stopping = false
  private let threadID = Atomic<UInt64>(0)
  private var afterTurn: [@Sendable () -> Void] = []
  /// The thread that has left the loop to run `afterTurn`, or 0. The thread that resets it to 0 runs the next turn.
  private let absentThreadID = Atomic<UInt64>(0)
  private let worked = Atomic<Int64>(0)
  private let turns: Lock<TurnTimes> = Lock(TurnTimes())
  /// Spares almost every turn the lock of `turns`.
  private var unrecorded: (upTo: Interval, before: Instant) = (.seconds(0), .zero)
  private let finished = Handoff<Void>()
  /// Tells the loop that an answer is about to come. With nothing else going on, the loop looks for events a little before it
  /// sleeps: sleeping and waking take as long as a small write to a fast disk.
  public func expectSoon() { if eventsInTurn == 1 { expectsSoon = true } }
  private var expectsSoon = false
  /// Events of sources in this turn, and one for all posts.
  private var eventsInTurn = 0
  private var answerComesSoon = Guess()
  /// The loop's one read buffer and the memory lent to connections that write.
  let readBuffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 64)
  var spareOutput = OutputBuffer()

  private init(index: Int, name: String, clock: WallClock) throws(SocketError) {
    self.index = index
    self.clock = clock
    threadName = "\(name)-\(index)"
    epoll = sys_epoll_create()
    wakeup = sys_eventfd()
    now = clock.read()
    if epoll < 0 || wakeup < 0 { throw SocketError("no descriptor left for an event loop") }
    // 0 names the wake-up; sources are their place + 1. Each write to an eventfd is an edge, so its counter is never read.
    _ = sys_epoll_ctl(epoll, EPOLL_CTL_ADD, wakeup, EPOLLIN.rawValue | EPOLLET.rawValue, 0)
  }

  deinit {
    readBuffer.deallocate()
    sys_close(epoll)
    sys_close(wakeup)
  }

  /// Makes a loop and runs it on a thread of its own.
  public static func start(index: Int, name: String = "loop", clock: WallClock = WallClock())
    throws(SocketError) -> EventLoop
  {
    let loop = try EventLoop(index: index, name: name, clock: clock)
    try loop.startThread { argument in
      Unmanaged<EventLoop>.fromOpaque(argument!).takeRetainedValue().run()
      return nil
    }
    return loop
  }

  /// The argument of `main` is this loop, retained.
  private func startThread(_ main: sys_thread_main) throws(SocketError) {
    let held = Unmanaged.passRetained(self)
    let e = sys_thread_start(main, held.toOpaque(), threadName)
    if e != 0 {
      held.release()
      throw SocketError("starting a loop thread", -e)
    }
  }

  /// Reads the machine's clocks.
  public static func readClocks() -> Now { WallClock.readMachine() }

  /// True on the loop's own thread.
  public var isCurrent: Bool { threadID.load(ordering: .relaxed) == sys_thread_id() }

  /// Traps off the loop's own thread, in every build.
  public func assertCurrent(file: StaticString = #fileID, line: UInt = #line) {
    if !isCurrent { invariantFailure("called off loop \(index)", file: file, line: line) }
  }

  /// Runs `work` on the loop, in order of posting. Dropped once the loop has ended.
  public func post(_ work: @escaping @Sendable () -> Void) {
    inbox.withLock { box in if !box.ended { box.posts.append(work) } }
    if isAsleep.exchange(false, ordering: .sequentiallyConsistent) { sys_wake(wakeup) }
  }

  /// Returns a `post` for one use that does not wake the loop before `delay` has passed. On the loop.
  public func lazyPost(for delay: Interval) -> @Sendable (@escaping @Sendable () -> Void) -> Void {
    let isLate = Lock(false)
    let timer = schedule(after: delay) { isLate.withLock { $0 = true } }
    return { [self] work in
      inbox.withLock { box in if !box.ended { box.posts += [{ self.cancel(timer) }, work] } }
      // In this order: a timer that has not fired yet finds the work.
      if isLate.withLock({ $0 }) { post {} }
    }
  }

  /// Ends the loop after the turn it is in; its sources are closed.
  public func stop() { post { self.stopping = true } }

  /// Waits until the loop has ended. Not on the loop itself.
  public func join() {
    invariant(!isCurrent, "a loop cannot wait for itself")
    _ = finished.take()
  }

  /// Runs `work` once after at least `after`; resolution one turn, at best 1 ms.
  @discardableResult
  public func schedule(after: Interval, _ work: @escaping () -> Void) -> TimerID {
    timers.insert(due: (now.monotonic + after).nanoseconds, work)
  }

  public func cancel(_ id: TimerID) { timers.cancel(id) }

  // MARK: work that may block

  /// Lends the loop's thread to `work` once this turn's output has left, which saves the hand-off to another thread and back.
  /// `work` is off the loop, and must `post` to reach it. If it can block, another thread must watch it and call
  /// `replaceBlockedThread`. On the loop.
  public func runAfterTurn(_ work: @escaping @Sendable () -> Void) { afterTurn.append(work) }

  /// Continues the loop on a new thread if its own is in the work of `runAfterTurn`; the old thread exits after that work. Go's
  /// scheduler treats a slow system call the same way. Does nothing if no thread can be started. From any thread.
  ///
  /// For this reason, code on a loop must keep no thread-local state from one turn to the next.
  public func replaceBlockedThread() {
    if absentThreadID.load(ordering: .relaxed) == 0 { return }
    try? startThread { argument in
      let loop = Unmanaged<EventLoop>.fromOpaque(argument!).takeRetainedValue()
      if loop.absentThreadID.exchange(0, ordering: .acquiring) != 0 { loop.run() }
      return nil
    }
  }

  /// Runs `afterTurn`. Returns false if another thread has taken the loop over meanwhile.
  private func lendThread() -> Bool {
    let jobs = exchange(&afterTurn, with: [])
    let own = threadID.exchange(0, ordering: .relaxed)
    absentThreadID.store(own, ordering: .releasing)
    for job in jobs { job() }
    let (isBack, _) = absentThreadID.compareExchange(
      expected: own, desired: 0, ordering: .acquiring)
    if isBack { threadID.store(own, ordering: .relaxed) }
    return isBack
  }

  // MARK: sources

  /// Keeps a source that has no descriptor yet alive until it is unregistered.
  func hold(_ source: EventSource) {
    if let free = freePlaces.popLast() {
      source.index = free
      sources[free] = source
    } else {
      source.index = sources.count
      sources.append(source)
    }
  }

  /// Starts watching; true unless the kernel refuses.
  func register(_ source: EventSource, descriptor: Int32, events: UInt32) -> Bool {
    if source.index < 0 { hold(source) }
    if sys_epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, events, UInt64(source.index) + 1) == 0 {
      return true
    }
    unregister(source)
    return false
  }

  /// Takes a descriptor out of the epoll set that other processes hold too: closing it here would not take it out, and its
  /// events would go on (epoll(7), question 6).
  func forget(descriptor: Int32) {
    _ = sys_epoll_ctl(epoll, EPOLL_CTL_DEL, descriptor, 0, 0)
  }

  /// Stops watching. The caller closes the descriptor, which takes it out of the epoll set.
  func unregister(_ source: EventSource) {
    guard source.index >= 0 else { return }
    sources[source.index] = nil
    // Reused only after this turn: the batch at hand may hold events with this place.
    retired.append(source.index)
    source.index = -1
    graveyard.append(source)
  }
  private var retired: [Int] = []

  func watch(_ source: EventSource, descriptor: Int32, events: UInt32) {
    guard source.index >= 0 else { return }
    _ = sys_epoll_ctl(epoll, EPOLL_CTL_MOD, descriptor, events, UInt64(source.index) + 1)
  }

  func addDirty(_ source: EventSource) { dirty.append(source) }
  func addAcknowledgement(_ source: EventSource) { unacknowledged.append(source) }
  func addReader(_ source: EventSource) { readers.append(source) }

  /// Nanoseconds spent in turns so far, waiting left out. From any thread.
  public var workedNanoseconds: Int64 { worked.load(ordering: .relaxed) }

  /// From any thread. The times are wall time, and include the work of `runAfterTurn` that the loop has waited for.
  public var turnTimes: TurnTimes { turns.withLock { $0 } }

  /// The factor by which timeouts grow while this loop lacks processor time, from 1 to 4. It requires frequent timers.
  public var slowdown: Int64 { slowness.factor }
  private var slowness = Slowness()
  /// The remainder of this turn's `Limits.handshakeTurnTime`.
  var handshakeNanoseconds: Int64 = Limits.handshakeTurnTime.nanoseconds

  /// Returns the timeout times `slowdown`. Work that is repeated because the loop was late would make it later still.
  public func stretch(_ timeout: Interval) -> Interval {
    Interval(nanoseconds: timeout.nanoseconds * slowdown)
  }

  // MARK: the turn

  private func run() {
    threadID.store(sys_thread_id(), ordering: .relaxed)
    let maxEvents = 256
    let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: maxEvents)
    defer { events.deallocate() }
    while !stopping {
      let n = waitForEvents(events, maxEvents)
      invariant(n >= 0, "epoll_wait failed with \(n)")
      eventsInTurn = (0..<Int(n)).count { sys_event_data(events + $0) != 0 }
      now = clock.read()
      // Before the events: a client may have sent its bytes after it heard of a change that a post brings.
      runPosts()
      readOnPending()
      var i = 0
      while i < Int(n) {
        dispatch(events + i)
        i &+= 1
      }
      runTimers()
      endTurn()
      guard afterTurn.isEmpty || lendThread() else { return }
      measureTurn()
    }
    shutDown()
    finished.end()
  }

  private func measureTurn() {
    let end: Instant = Instant(nanoseconds: sys_monotonic_ns())
    let spent: Interval = end - now.monotonic
    worked.store(worked.load(ordering: .relaxed) &+ spent.nanoseconds, ordering: .relaxed)
    handshakeNanoseconds = max(Limits.handshakeTurnTime.nanoseconds, spent.nanoseconds / 2)
    if spent <= unrecorded.upTo, end < unrecorded.before { return }
    unrecorded = turns.withLock { $0.record(spent, at: end) }
  }

  private func waitForEvents(_ events: UnsafeMutablePointer<epoll_event>, _ maxEvents: Int) -> Int32
  {
    let isExpecting = expectsSoon && answerComesSoon.isDue()
    expectsSoon = false
    let milliseconds = waitMilliseconds()
    if isExpecting, milliseconds != 0 {
      let until = sys_monotonic_ns() + Int64(Limits.shortWaitMicroseconds) * 1_000
      repeat {
        let n = sys_epoll_wait(epoll, events, Int32(maxEvents), 0)
        if n != 0 || hasPosts {
          answerComesSoon.note(isRight: true)
          return n
        }
      } while sys_monotonic_ns() < until
      answerComesSoon.note(isRight: false)
    }
    if milliseconds == 0 { return sys_epoll_wait(epoll, events, Int32(maxEvents), 0) }
    // The flag is set before the look at the inbox: a later post finds the flag.
    isAsleep.store(true, ordering: .sequentiallyConsistent)
    defer { isAsleep.store(false, ordering: .relaxed) }
    return sys_epoll_wait(epoll, events, Int32(maxEvents), hasPosts ? 0 : milliseconds)
  }

  private var hasPosts: Bool { inbox.withLock { !$0.posts.isEmpty } }

  private func dispatch(_ event: UnsafePointer<epoll_event>) {
    let name = sys_event_data(event)
    guard name != 0, let source = sources[Int(name) - 1] else { return }
    source.receiveReady(sys_event_mask(event))
  }

  private func waitMilliseconds() -> Int32 {
    if !dirty.isEmpty || !readers.isEmpty { return 0 }
    let due = min(timers.next ?? .max, acknowledgeAt)
    if due == .max { return -1 }
    let left = due &- sys_monotonic_ns()
    if left <= 0 { return 0 }
    return Int32(clamping: (left &+ 999_999) / 1_000_000)
  }

  private func readOnPending() {
    if readers.isEmpty { return }
    let list = readers
    readers.removeAll(keepingCapacity: true)
    for source in list { source.readOn() }
  }

  private func runPosts() {
    inbox.withLock { swap(&$0.posts, &running) }
    if running.isEmpty { return }
    eventsInTurn &+= 1
    for work in running { work() }
    running.removeAll(keepingCapacity: running.count < 256)
  }

  private func runTimers() {
    let time = now.monotonic.nanoseconds
    if let due = timers.next, due <= time {
      slowness.record(due: Instant(nanoseconds: due), at: now.monotonic)
    }
    while let work = timers.pop(due: time) { work() }
  }

  private func endTurn() {
    // A flush reports the bytes that left, which may make more to send: a few rounds, then events again.
    var rounds = 0
    while true {
      onTurnEnd?()
      if dirty.isEmpty || rounds == 8 { break }
      rounds += 1
      swap(&dirty, &flushing)
      for source in flushing {
        source.isDirty = false
        source.flush()
      }
      flushing.removeAll(keepingCapacity: true)
    }
    acknowledge()
    if !graveyard.isEmpty { graveyard.removeAll(keepingCapacity: graveyard.count < 256) }
    if !retired.isEmpty {
      freePlaces.append(contentsOf: retired)
      retired.removeAll(keepingCapacity: true)
    }
  }

  private func acknowledge() {
    let time = now.monotonic.nanoseconds
    if acknowledgeAt <= time {
      for source in acknowledging { source.acknowledge() }
      acknowledging.removeAll(keepingCapacity: true)
      acknowledgeAt = .max
    }
    if acknowledgeAt == .max, !unacknowledged.isEmpty {
      swap(&acknowledging, &unacknowledged)
      acknowledgeAt = time + EventLoop.answerNanoseconds
    }
  }

  private func shutDown() {
    for source in sources { source?.receiveLoopStopped() }
    let rest = inbox.withLock { box -> [@Sendable () -> Void] in
      box.ended = true
      let taken = box.posts
      box.posts = []
      return taken
    }
    for work in rest { work() }
    onTurnEnd = nil
    for work in exchange(&afterTurn, with: []) { work() }
    timers.removeAll()
    sources.removeAll()
    routeWatcher = nil
    dirty.removeAll()
    readers.removeAll()
    unacknowledged.removeAll()
    acknowledging.removeAll()
    graveyard.removeAll()
  }
}
