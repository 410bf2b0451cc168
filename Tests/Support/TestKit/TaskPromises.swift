internal import Base
internal import TaskMessages
internal import Tasks

/// What must hold in every run of a `TaskWorld`.
extension TaskWorld {
  /// No two programs have a task at a time. The exceptions are documented: a daemon that has restarted, or could not be reached.
  mutating func checkSoleWorker(_ task: AnycastTask, job: Int, _ i: Int, _ program: Int) {
    if daemons[jobs[job].from].hasAbandoned { return }
    for other in daemons.indices {
      guard let work = daemons[other].works[task.taskID] else { continue }
      let isShared =
        work.program != program && work.life == daemons[i].life && task.status == .submitted
      if other != i || isShared { outcome.violation = "job \(job): two programs have it" }
    }
  }

  /// The first promise that was broken, in words.
  func judge() -> String? {
    if let violation = outcome.violation { return violation }
    for job in jobs {
      if let fault = judge(job) { return "job \(job.number) (\(job.ending)): \(fault)" }
    }
    for (i, daemon) in daemons.enumerated() where !isGone(i) {
      guard let engine = daemon.engine else { return "daemon \(i) is down" }
      if engine.waitingLetters > 0 { return "daemon \(i): \(engine.waitingLetters) letters wait" }
      if engine.openTasks > 0 { return "daemon \(i): \(engine.openTasks) tasks are open" }
      if engine.counts.damagedRows > 0 { return "daemon \(i): rows are damaged" }
    }
    return nil
  }

  private func judge(_ job: TaskJob) -> String? {
    guard let id = job.taskID, let result = job.result, job.isOver else {
      let there = daemons.map { daemon in job.taskID.flatMap { try? daemon.engine?.task($0) } }
      return "no end was seen, but \(job.seen); at the daemons: \(there.map(\.?.status))"
    }
    let works = daemons.flatMap(\.works).filter { $0.value.job == job.number }
    if works.contains(where: { $0.key != id }) { return "it was done more than once" }
    if result.status == .completed, result.artifacts.first?.name != id { return "no artifacts" }
    let ends = job.seen.filter { [.completed, .failed, .canceled, .rejected].contains($0) }
    if Set(ends).count != 1 { return "ends: \(ends)" }
    guard let sent = try? daemons[job.from].engine?.task(id) else { return "its sender lost it" }
    if job.isCanceled { return nil }
    let reason = taskText(of: sent.messages.last)
    if job.ending == .raise || mayTimeOut(job), sent.status == .failed {
      return sent.messages.count > 1 && !reason.isEmpty ? nil : "it failed without a reason"
    }
    let expected: AnycastTaskStatus =
      switch job.ending {
      case .fail, .raise: .failed
      case .reject: .rejected
      default: .completed
      }
    if sent.status != expected { return "\(sent.status), not \(expected): \(reason)" }
    if job.endedAt > Instant.zero + .minutes(25) { return "it waited for a timeout: \(reason)" }
    if job.from == job.to || job.workers.contains(where: isGone) { return nil }
    let received = job.workers.compactMap { try? daemons[$0].engine?.task(id) }
    return received.contains { isAlike(sent, $0, job) } ? nil : "\(sent) here, \(received) there"
  }

  /// Whether the faults of this world excuse a task that fails by a timeout. A task by skill that no program got has no excuse
  /// while its worker's daemon runs.
  private func mayTimeOut(_ job: TaskJob) -> Bool {
    if job.isInterrupted { return true }
    guard let mortal else { return false }
    guard job.isBySkill else { return job.to == mortal.daemon }
    // The only other worker may be the sender itself, or one that the task does not return to.
    let others = daemons.indices.filter { $0 != job.from && isRegistered($0) }
    return mortal.takesDaemon || others.isEmpty || daemons[job.from].hasAbandoned
  }

  private func isAlike(_ sent: AnycastTask, _ received: AnycastTask, _ job: TaskJob) -> Bool {
    let texts = (sent.messages.map(taskText), received.messages.map(taskText))
    // A repeated question and its answer may cross the work that goes on, and the result.
    return sent.status == received.status
      && (job.ending == .ask ? Set(texts.0).isSuperset(of: texts.1) : texts.0 == texts.1)
  }
}
