import Base
import Calls
import ChannelMessages
import Seeded

extension QueueWorld {
  static let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])

  mutating func startWorker() {
    let worker = SimWorker(id: random.next() | 1)
    workers.append(worker)
    audit?.workers[worker.id] = worker
  }

  mutating func advance(_ worker: SimWorker, ticks: Bool) {
    let time = now.monotonic
    let isOver = time >= worker.until
    switch worker.condition {
    case .crashed, .stopped:
      guard isOver else { return }
      workers.removeAll { $0 === worker }
      if worker.release == nil { startWorker() }
      return
    case .frozen where !isOver: return
    case .frozen, .hung: if isOver { worker.become(.healthy, at: time) }
    case .draining:
      if worker.stream != nil, worker.engine.isDrained { return worker.become(.stopped, at: time) }
      if isOver { worker.engine.releaseAll(at: time) }
    case .healthy: break
    }
    if ticks || isOver { worker.engine.receiveTick(at: time) }
    receive(at: worker)
    runProgram(of: worker)
    if worker.hasEnded { return }
    worker.engine.flush(at: time)
    for request in exchange(&worker.engine.channel.outbox, with: []) {
      worker.stream?.requests.append(request)
    }
  }

  private mutating func receive(at worker: SimWorker) {
    if worker.stream == nil, !isStormy || random.oneIn(10) {
      worker.stream = connect(as: "acme")
      worker.engine.receiveOpened(at: now.monotonic)
      worker.engine.configure(
        QueueConfig(
          identity: [1], keys: [Self.key], callers: worker.release?.callers ?? ["*"],
          maxAttempts: attempts, keepSeconds: 3_600
        ))
    }
    if let responses = worker.stream?.takeResponses(at: now.monotonic, &random) {
      for response in responses { worker.engine.receive(response, at: now.monotonic) }
    } else if worker.stream.take() != nil {
      worker.engine.receiveClosed()
    }
  }

  private mutating func runProgram(of worker: SimWorker) {
    let time = now.monotonic
    for event in exchange(&worker.engine.events, with: []) {
      guard case .lost(let tag, _, _) = event else {
        worker.untaken.append(event)
        continue
      }
      worker.untaken.removeAll {
        if case .lease(let lease) = $0 { lease.tag == tag } else { false }
      }
      worker.jobs[tag] = nil
      worker.lingering[tag] = time + .milliseconds(Int64(random.below(500)))
    }
    let isStalled = worker.condition == .hung && time - worker.since > .seconds(1)
    worker.engine.setStalled(isStalled, at: time)
    if isStalled {
      worker.untaken.removeAll { event in
        guard case .lease(let lease) = event else { return false }
        worker.engine.giveBack(lease.tag, .unbegun)
        return true
      }
    }
    if worker.condition == .hung { return }
    for event in exchange(&worker.untaken, with: []) { run(event, at: worker) }
    for (tag, end) in worker.lingering where end <= time {
      worker.lingering[tag] = nil
      worker.engine.endHandler(tag)
    }
    for tag in worker.jobs.keys.sorted() { work(on: tag, at: worker) }
  }

  private mutating func run(_ event: WorkerEngine.Event, at worker: SimWorker) {
    switch event {
    case .lease(let lease):
      guard let call = calls[lease.id] else {
        return violate("a worker gets a call that nobody has made")
      }
      checkStart(of: call, attempt: lease.attempt, at: worker)
      // Some handlers take longer than a lease.
      let isSlow =
        call.isSlow || sparesFormerOwners || random.oneIn(isStormy ? 3 : 12) && !call.isPoison
      let pause = isSlow ? random.below(isStormy ? 8_000 : 3_000) : random.below(100)
      worker.jobs[lease.tag] = SimWorker.Job(
        call: call, nextAt: now.monotonic + .milliseconds(Int64(pause)))
      run(.piece(lease.tag, lease.piece!), at: worker)
    case .piece(let tag, let piece):
      worker.jobs[tag]?.pieces.append(piece.data)
      worker.jobs[tag]?.hasAll = piece.last
      worker.engine.take(from: tag)
    case .lost, .stored: break
    }
  }

  private mutating func checkStart(of call: SimCall, attempt: UInt32, at worker: SimWorker) {
    outcome.attempts += 1
    call.starts += 1
    if attempt <= exchange(&call.attempt, with: attempt) {
      violate("a handler starts again as attempt \(attempt)")
    }
    if attempts == 1, call.starts > 1 { violate("a call with one attempt starts twice") }
    if let audit, attempt > call.starts + audit.holders(of: call).count(where: \.hasVanished) {
      violate("start \(call.starts) of a handler is attempt \(attempt)")
    }
    if worker.jobs.count + worker.lingering.count >= SimWorker.slots {
      violate("a worker runs more handlers than it has slots")
    }
    guard call.isGrouped else { return }
    if call.number < newestOfGroup.updateValue(call.number, forKey: call.affinity) ?? 0 {
      violate("the calls of a group run out of order")
    }
  }

  private mutating func work(on tag: UInt64, at worker: SimWorker) {
    guard let job = worker.jobs[tag], job.hasAll, job.nextAt <= now.monotonic else { return }
    if job.call.isPoison {
      return worker.become(.crashed, for: random.below(1_000), at: now.monotonic)
    }
    if !isCalm, attempts > 1, random.oneIn(20) {
      worker.jobs[tag] = nil
      return worker.engine.giveBack(
        tag, .retry(reason: "asked", counts: isStormy && random.oneIn(2)))
    }
    guard job.answered < job.pieces.count else {
      worker.jobs[tag] = nil
      return worker.engine.add(bigEndianBytes(tag), isLast: true, to: tag)
    }
    worker.engine.add(job.pieces[job.answered] + bigEndianBytes(tag), isLast: false, to: tag)
    worker.jobs[tag]!.answered += 1
    worker.jobs[tag]!.nextAt = now.monotonic + .milliseconds(Int64(random.below(100)))
  }
}
