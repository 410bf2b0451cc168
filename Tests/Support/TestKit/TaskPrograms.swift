internal import Base
internal import Tasks

/// A program that takes the tasks of a daemon.
struct TaskProgram {
  /// It has exited, and starts again then.
  var upAt = Instant.zero
  var incoming: TaskSubscription?
}

/// Programs that exit, daemons that move, and the registry that knows of both.
extension TaskWorld {
  /// Gives some homes two programs and some none, and chooses the worker that exits for good.
  mutating func cast() {
    for i in daemons.indices {
      let count = dice.pick(i == 0 ? [1, 2] : [0, 1, 1, 2])
      daemons[i].programs = Array(repeating: TaskProgram(), count: count)
    }
    let others = daemons.indices.dropFirst().filter { !daemons[$0].programs.isEmpty }
    guard !others.isEmpty, !daemons.contains(where: \.isUpstream), dice.oneIn(2) else { return }
    mortal = (dice.pick(others), now + .milliseconds(Int64(dice.below(30_000))), dice.oneIn(2))
  }

  func isRegistered(_ i: Int) -> Bool {
    daemons[i].engine != nil && daemons[i].programs.contains { $0.upAt <= now }
  }

  /// The daemon has stopped for good.
  func isGone(_ i: Int) -> Bool { daemons[i].upAt == .distantFuture }

  /// Injects the faults of one step.
  mutating func upset() {
    if let (i, at, takesDaemon) = mortal, at <= now, daemons[i].programs[0].upAt < .distantFuture {
      if takesDaemon {
        if daemons[i].engine != nil { stop(i) }
        daemons[i].upAt = .distantFuture
      }
      for p in daemons[i].programs.indices { exit(i, p, until: .distantFuture) }
    }
    let i = dice.below(daemons.count)
    if dice.oneIn(60), !daemons[i].programs.isEmpty {
      let p = dice.below(daemons[i].programs.count)
      let pause = Interval.milliseconds(Int64(dice.within(500...15_000)))
      if daemons[i].programs[p].upAt <= now { exit(i, p, until: now + pause) }
    }
    if dice.oneIn(200), renumber(i) {
      for other in daemons.indices where other != i { lose(i, other) }
      act(i) { $0.receiveAddressChange(at: $1, into: &$2) }
    }
  }

  /// Gives a daemon a new address. The mortal one keeps its own: nobody could learn the next.
  @discardableResult mutating func renumber(_ i: Int) -> Bool {
    if i == mortal?.daemon { return false }
    daemons[i].address += 1
    outcome.addressChanges += 1
    return true
  }

  private mutating func exit(_ i: Int, _ p: Int, until: Instant) {
    outcome.exits += 1
    for (id, work) in daemons[i].works where work.program == p {
      let isOpen = !work.steps.isEmpty || jobs[work.job].ending == .raise
      if isOpen, work.hasSpoken { jobs[work.job].isInterrupted = true }
      if isOpen { daemons[i].works[id] = nil }
    }
    let incoming = daemons[i].programs[p].incoming
    daemons[i].programs[p] = TaskProgram(upAt: until)
    if let incoming { act(i) { $0.unsubscribe(incoming, at: $1, into: &$2) } }
  }

  /// Connects daemons that look for workers to the registered ones, and names those.
  mutating func answerSearches() {
    let due = searches.filter { $0.at <= now }
    searches.removeAll { $0.at <= now }
    for (_, i, skill) in due {
      let listed = daemons.indices.filter { $0 != i && isRegistered($0) }
      for other in listed { connect(i, daemons[other].id) }
      var workers = listed.filter { isLinked(i, $0) }.map { daemons[$0].id }
      if !workers.isEmpty { workers.swapAt(0, dice.below(workers.count)) }
      var abandoned = 0
      act(i) { [workers] engine, now, effects in
        engine.receiveWorkers(workers, for: skill, at: now, into: &effects)
        abandoned = engine.counts.abandoned
      }
      if abandoned > 0 { daemons[i].hasAbandoned = true }
    }
  }
}
