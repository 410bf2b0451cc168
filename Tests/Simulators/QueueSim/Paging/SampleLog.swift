import Activity
import Base
import ChannelMessages

@testable import Queue

/// A short log with each kind of supplement, and with paged calls in each state. The fuzzer damages it.
package struct SampleLog {
  package enum Verdict { case accepted, refused, endless }

  private static let start = Now(
    monotonic: .zero + .seconds(1), wall: .zero + .seconds(1_800_000_000))
  /// Far more turns than any step with the sound log takes.
  private static let turns = 2_000
  private static let worker: UInt64 = 1
  private static let caller: UInt64 = 2
  private static let jobs = (UInt64(1)...24).map {
    BacklogJob(number: $0, delayMilliseconds: $0 > 20 ? 60_000 : 0, group: $0 % 4 == 1 ? 7 : 0)
  }

  private var sizes = PagingSizes()
  private let entries: [SimLog.Entry]
  private let supplementIndexes: [Int]

  package init() {
    sizes.pageCalls = 2...4
    sizes.frontCalls = 1
    sizes.keyPages = 3
    sizes.sliceCalls = 1
    sizes.replayCalls = 2
    sizes.tailBytes = 8 << 10
    sizes.checkpointRatio = 3
    let now = Self.start
    let host = InstantHost(
      SimLog(), of: QueueWorld.name, sizes: sizes, usesCheckpoint: true, at: now)
    Self.attachClients(to: host, at: now)
    Self.send(Self.jobs.flatMap(\.submission), to: host, at: now)
    _ = Self.runJobs(17, on: host, at: now)
    host.engine.receiveTick(at: now)
    _ = Self.runJobs(2, on: host, at: now)
    entries = host.log.entries
    let kinds = entries.map { SupplementKind(of: $0.bytes) }
    supplementIndexes = kinds.indices.filter { kinds[$0] != nil }
    invariant(
      [.page, .keys, .checkpointPart, .checkpoint].allSatisfy(kinds.contains),
      "the sample log lacks a kind of supplement")
  }

  package var supplements: [[UInt8]] { supplementIndexes.map { entries[$0].bytes } }

  /// Loads the log with other bytes for one of its supplements, and then uses every call.
  package func run(replacing supplement: Int, by bytes: [UInt8]) -> Verdict {
    var entries = entries
    entries[supplementIndexes[supplement]].bytes = bytes
    var now = Self.start
    let host = InstantHost(
      SimLog(entries), of: QueueWorld.name, sizes: sizes, usesCheckpoint: true, at: now)
    guard host.load(within: Self.turns, at: now) else { return .endless }
    if host.failure != nil { return .refused }
    Self.attachClients(to: host, at: now)
    host.engine.search(.deadLetters(atMost: 10), token: 0, at: now)
    host.engine.change(.retry(JobSelection([.dead, .errored])), token: 0, at: now)
    Self.send(Self.jobs.prefix(4).map(\.fetch), to: host, at: now)
    for job in Self.jobs.prefix(12) {
      var answer: QueueRequest = job.request(.answer)
      answer.piece = job.input
      Self.send([job.request(.status), answer], to: host, at: now)
    }
    // The lease in the log, the deadlines and the retention end one after the other.
    for minutes: Int64 in [0, 2, 2 * 24 * 60, 8 * 24 * 60] {
      now = Now(monotonic: now.monotonic + .minutes(minutes), wall: now.wall + .minutes(minutes))
      let renewal = QueueRequest(kind: .renew, stamp: UInt64(now.monotonic.nanoseconds), slots: 2)
      host.engine.receiveTick(at: now)
      host.engine.receive(renewal, from: Self.worker, at: now)
      guard Self.runJobs(5, on: host, at: now) else { return .endless }
      if host.failure != nil { return .refused }
      _ = host.engine.facts(at: now)
      _ = host.engine.figures(at: now)
      _ = host.engine.nextTimer
    }
    return .accepted
  }

  private static func attachClients(to host: InstantHost, at now: Now) {
    let client = QueueClient(tenant: QueueWorld.name.tenant)
    host.engine.attach(worker, client, BacklogWorker.opening(slots: 1, at: now.monotonic), at: now)
    host.engine.receive(BacklogWorker.configuration, from: worker, at: now)
    host.engine.attach(
      caller, client, QueueRequest(kind: .open, revision: Limits.queueRevision), at: now)
  }

  private static func send(_ requests: [QueueRequest], to host: InstantHost, at now: Now) {
    for request in requests { host.engine.receive(request, from: caller, at: now) }
  }

  private static func ask(in lease: UInt64, of job: BacklogJob, on host: InstantHost, at now: Now) {
    for (index, role) in [QueueRole.unspecified, .state, .question].enumerated() {
      let piece: QueuePiece = QueuePiece(index: UInt32(index), data: job.input.data, role: role)
      host.engine.receive(
        QueueRequest(kind: .output, tag: lease, piece: piece), from: worker, at: now)
    }
  }

  /// Returns false if the engine does not come to rest.
  private static func runJobs(_ rounds: Int, on host: InstantHost, at now: Now) -> Bool {
    for _ in 0..<rounds {
      guard host.flush(within: turns, at: now) else { return false }
      if host.failure != nil { break }
      for lease in exchange(&host.responses, with: []) where lease.kind == .lease {
        let job = jobs.first { $0.id == lease.id } ?? jobs[0]
        if job.number % 2 == 0, lease.piece?.role == .unspecified {
          ask(in: lease.tag, of: job, on: host, at: now)
          continue
        }
        let answer = BacklogWorker.answer(to: lease.tag, of: job, fails: job.number % 3 != 1)
        host.engine.receive(answer, from: worker, at: now)
      }
    }
    return host.flush(within: turns, at: now)
  }
}
