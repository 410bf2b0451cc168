internal import Base
internal import TaskMessages
internal import Tasks

/// A task that an agent wants done, and what it has heard of it.
struct TaskJob {
  enum Ending {
    case complete, work, fail, reject, ask, cancel, raise
  }
  let number: Int
  var from: Int
  /// The first worker.
  var to: Int
  var ending: Ending
  var isBySkill = false
  /// Daemons whose programs have got it.
  var workers: Set<Int> = []
  /// A program exited after it had reported on the task.
  var isInterrupted = false
  var endedAt = Instant.distantFuture
  var nextAt: Instant
  var cancelAt: Instant
  var taskID: String?
  var isCanceled = false
  var answers = 0
  /// What the subscription showed, all lives of the daemon together.
  var seen: [AnycastTaskStatus] = []
  var result: AnycastSubscribeTaskUpdatesResponse?
  var isOver = false

  init(_ number: Int, from: Int, to: Int, _ dice: inout SimRandom) {
    self.number = number
    self.from = from
    self.to = to
    ending = dice.pick([.complete, .work, .fail, .reject, .ask, .cancel])
    nextAt = .seconds(1) + .milliseconds(Int64(dice.below(40_000)))
    cancelAt = nextAt + .milliseconds(Int64(dice.below(10_000)))
  }

  var message: AnycastMessage { taskText("job \(number)") }
}

/// How far the receiver's agent is with a task.
struct TaskWork {
  let job: Int
  /// The program that does it, and the life of the daemon in which it got the task.
  var program: Int
  var life: Int
  var steps: [TaskStep]
  var nextAt: Instant
  var messages = 1
  var isAsking = false
  var reports = 0
  /// It has made a report, which the daemon may have taken.
  var hasSpoken = false
}

enum TaskStep: Equatable {
  case report(AnycastTaskStatus, note: Bool), complete, fail
}

func taskText(_ text: String) -> AnycastMessage {
  AnycastMessage(parts: [AnycastPart(content: .textPart(AnycastTextPart(text: text)))])
}

func taskText(of message: AnycastMessage?) -> String {
  guard case .textPart(let part)? = message?.parts.first?.content else { return "" }
  return part.text
}

extension Interval {
  static func + (a: Interval, b: Interval) -> Instant {
    Instant(nanoseconds: a.nanoseconds + b.nanoseconds)
  }
}

extension TaskWorld {
  private mutating func pause(_ most: Int) -> Instant {
    now + .milliseconds(Int64(dice.within(50...most)))
  }

  // MARK: the agent that asks

  /// Lets the sender's agent take its next step with a job.
  mutating func drive(_ index: Int) {
    var job = jobs[index]
    guard !job.isOver, job.nextAt <= now, daemons[job.from].engine != nil else { return }
    defer { jobs[index] = job }
    job.nextAt = pause(800)
    guard let taskID = job.taskID else {
      var request = TaskRequest(to: .peer(daemons[job.to].id), job.message)
      if job.isBySkill {
        request.skillID = "s"
        request.isMovable = true
      }
      let made = act(job.from) { [request] engine, now, effects in
        try? engine.send(request, at: now, into: &effects)
      }
      guard let task = made ?? nil else { return }
      if isStormy, dice.oneIn(10) {
        // The answer is lost on its way to the agent.
        act(job.from) { engine, _, _ in engine.receiveLostAnswer(task.taskID) }
      } else {
        job.taskID = task.taskID
      }
      return
    }
    if job.ending == .cancel, !job.isCanceled, job.cancelAt <= now {
      let done = act(job.from) { engine, now, effects in
        (try? engine.cancel(taskID, at: now, into: &effects)) != nil
      }
      job.isCanceled = done == true
      if done == false { job.cancelAt = .distantFuture }
    }
    watch(&job, taskID)
  }

  private mutating func watch(_ job: inout TaskJob, _ taskID: String) {
    let number = job.number
    var subscription = daemons[job.from].watches.first { $0.value == number }?.key
    if subscription == nil {
      subscription =
        act(job.from) { engine, _, _ in try? engine.subscribeToUpdates(of: taskID) } ?? nil
      guard let subscription, daemons[job.from].engine != nil else { return }
      daemons[job.from].watches[subscription] = number
    }
    while let subscription,
      let news = act(job.from, { $0.next(for: subscription, at: $1, into: &$2) })
    {
      guard let news else { break }
      switch news {
      case .update(let update):
        if job.result == nil || job.result?.status != update.status {
          job.seen.append(update.status)
        }
        if [.completed, .failed, .canceled, .rejected].contains(update.status) {
          job.result = update
          job.endedAt = min(job.endedAt, now)
        }
      case .end: job.isOver = job.result != nil
      default: outcome.violation = "job \(number): its subscription tells something else"
      }
      if job.isOver { return }
    }
    if job.seen.last == .inputRequired {
      let text = taskText("answer \(job.answers)")
      let done = act(job.from) { engine, now, effects in
        (try? engine.answer(taskID, text, at: now, into: &effects)) != nil
      }
      if done == true { job.answers += 1 }
    }
  }

  // MARK: the agent that is asked

  /// Lets a daemon's agent read its inbox, and go on with its tasks.
  mutating func work(_ i: Int) {
    for p in daemons[i].programs.indices where daemons[i].programs[p].upAt <= now {
      if daemons[i].programs[p].incoming == nil, !isStormy || dice.oneIn(10) {
        daemons[i].programs[p].incoming =
          act(i) { engine, _, _ in try? engine.subscribeToIncoming() } ?? nil
      }
      while let incoming = daemons[i].programs[p].incoming,
        case .task(let task)?? = act(i, { $0.next(for: incoming, at: $1, into: &$2) })
      {
        take(task, i, p)
      }
    }
    for (id, work) in daemons[i].works.sorted(by: { $0.key < $1.key })
    where !work.steps.isEmpty && !work.isAsking && work.nextAt <= now && daemons[i].engine != nil {
      step(i, id)
    }
  }

  private mutating func take(_ task: AnycastTask, _ i: Int, _ program: Int) {
    let number = Int(taskText(of: task.messages.first).dropFirst(4)) ?? 0
    let life = daemons[i].life
    // A task that returns from another worker begins anew.
    if task.status == .submitted, daemons[i].works[task.taskID]?.reports ?? 0 > 0 {
      daemons[i].works[task.taskID] = nil
    }
    checkSoleWorker(task, job: number, i, program)
    jobs[number].workers.insert(i)
    if var known = daemons[i].works[task.taskID] {
      // An answer, or a task that was not claimed before the daemon ended.
      if task.messages.count > known.messages { known.isAsking = false }
      known.program = program
      known.life = life
      daemons[i].works[task.taskID] = known
      return
    }
    let note = dice.oneIn(2)
    let steps: [TaskStep] =
      switch jobs[number].ending {
      case .complete: [.complete]
      case .work, .cancel:
        [.report(.working, note: note), .report(.working, note: true), .complete]
      case .fail: [.fail]
      case .reject: [.report(.rejected, note: note)]
      case .ask:
        [.report(.inputRequired, note: true), .report(.working, note: true), .complete]
      case .raise: note ? [.report(.working, note: false)] : []
      }
    if jobs[number].ending == .raise { outcome.raises += 1 }
    daemons[i].works[task.taskID] = TaskWork(
      job: number, program: program, life: life, steps: steps, nextAt: pause(3_000))
  }

  private mutating func step(_ i: Int, _ id: String) {
    guard var work = daemons[i].works[id], let step = work.steps.first else { return }
    let reports = work.reports
    let heard: TaskFault?? = act(i) { engine, now, effects in
      do throws(TaskFault) {
        switch step {
        case .report(let status, let note):
          let text = note ? taskText("note \(reports)") : nil
          try engine.report(id, status, text, at: now, into: &effects)
        case .complete:
          let result = AnycastArtifact(artifactID: "a", name: id)
          try engine.complete(id, [result], at: now, into: &effects)
        case .fail: try engine.fail(id, "no", at: now, into: &effects)
        }
        return nil
      } catch {
        return error
      }
    }
    work.nextAt = pause(3_000)
    work.hasSpoken = true
    // Unheard: the agent asks again.
    if heard != nil {
      work.steps.removeFirst()
      work.reports += 1
      work.isAsking = step == .report(.inputRequired, note: true)
      work.messages = (try? daemons[i].engine?.task(id))?.messages.count ?? work.messages
    }
    daemons[i].works[id] = work
  }
}
