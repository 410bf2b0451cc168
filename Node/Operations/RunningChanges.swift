import Activity
import AdminMessages
import BaseCrypto
import DataPlane
import NodeCore
import Queue

/// The changes that this node's queues work on. A change outlasts its request, and clients follow it by its ticket.
/// Each method runs on the loop of the named queue.
///
/// A second change waits for the first, and then selects among the calls that are left. No client repeats a change whose answer
/// is lost, because jobs that have failed again would run once more.
package final class RunningChanges: Sendable {
  /// One change. On its queue's loop.
  final class Run: @unchecked Sendable {
    fileprivate let actor: String
    private let shard: Shard
    private let row: AdminRunningChange
    fileprivate var handle: QueueChangeHandle?
    /// The number of calls; nil: the change has not ended.
    fileprivate private(set) var result: Result<Int, Fault>?
    /// A client has been told the ticket.
    fileprivate private(set) var isAnnounced: Bool = false
    private var followers: [(number: Int, reply: QueueChanges.Reply, timer: TimerID)] = []
    private var lastFollower: Int = 0

    fileprivate init(_ row: AdminRunningChange, by actor: String, on shard: Shard) {
      self.actor = AuditActor.name(of: actor)
      self.row = row
      self.shard = shard
    }

    fileprivate var ticket: UInt64 { row.ticket }

    fileprivate var progress: AdminRunningChange {
      var shown: AdminRunningChange = row
      guard let handle, let found = shard.queues.progress(of: handle) else { return shown }
      shown.started = true
      shown.matched = UInt64(clamping: found.matched)
      shown.visited = UInt64(clamping: found.visited)
      shown.total = UInt64(clamping: found.total)
      return shown
    }

    /// Replies when the change ends, or with its progress after `answerDelay`.
    func follow(_ reply: @escaping QueueChanges.Reply) {
      if let result { return reply(result.map { AdminChangeQueueResponse(calls: UInt64($0)) }) }
      lastFollower += 1
      let number: Int = lastFollower
      let timer: TimerID = shard.loop.schedule(after: RunningChanges.answerDelay) { [self] in
        isAnnounced = true
        followers.removeAll { $0.number == number }
        reply(.success(AdminChangeQueueResponse(running: [progress])))
      }
      followers.append((number, reply, timer))
    }

    /// Replies only when the change ends.
    func awaitEnd(_ reply: @escaping QueueChanges.Reply) {
      follow { [self] answer in
        if result == nil { awaitEnd(reply) } else { reply(answer) }
      }
    }

    fileprivate func end(_ result: Result<Int, Fault>) {
      self.result = result
      for follower in exchange(&followers, with: []) {
        shard.loop.cancel(follower.timer)
        follow(follower.reply)
      }
    }
  }

  /// Far below the timeout of a call between nodes.
  private static let answerDelay: Interval = .seconds(1)
  /// The time for which a client can fetch the result of a long change.
  private static let resultLife: Interval = .minutes(5)
  /// Unfinished changes of one queue by one key or operator, so that none locks another out. A further retry or purge is
  /// refused with `conflict`. A pause does not wait for other changes, and is always accepted.
  private static let mostOfActor: Int = 64

  /// The oldest first; no list is empty.
  private let runs: Guarded<[QueueName: [Run]]> = Guarded([:])

  package init() {}

  /// `conclude` turns the queue's result into the clients'.
  func start(
    _ request: AdminChangeQueueRequest, _ requested: RequestedChange, by actor: String,
    of name: QueueName,
    on shard: Shard,
    conclude: @escaping (Result<Int, Fault>) -> Result<Int, Fault>
  ) throws(Fault) -> Run {
    guard
      requested.kind.concernsPause
        || open(of: name).count(where: { $0.actor == AuditActor.name(of: actor) })
          < Self.mostOfActor
    else {
      throw Fault(
        .conflict,
        "queue \(name) has \(Self.mostOfActor) of your changes in progress: `posthouse queue show` lists them"
      )
    }
    let row: AdminRunningChange = AdminRunningChange(
      lane: name.lane ?? "", ticket: Random.uint64(), change: request.change, dryRun: request.dryRun
    )
    let run: Run = Run(row, by: actor, on: shard)
    runs.change { $0[name, default: []].append(run) }
    run.handle = shard.queues.change(name, requested.change) { [self] result in
      run.end(conclude(result))
      guard run.isAnnounced else { return forget(run, of: name) }
      shard.loop.schedule(after: Self.resultLife) { self.forget(run, of: name) }
    }
    return run
  }

  /// nil: the node has restarted, the queue has moved here, or the result has expired.
  func run(_ ticket: UInt64, of name: QueueName) -> Run? {
    runs.value[name]?.first { $0.ticket == ticket }
  }

  func progress(of name: QueueName) -> [AdminRunningChange] { open(of: name).map(\.progress) }

  private func open(of name: QueueName) -> [Run] {
    (runs.value[name] ?? []).filter { $0.result == nil }
  }

  private func forget(_ run: Run, of name: QueueName) {
    runs.change { runs in
      runs[name]?.removeAll { $0 === run }
      if runs[name]?.isEmpty == true { runs[name] = nil }
    }
  }
}
