import Activity
import AdminMessages
import NodeCore
import Queue

/// Looks for one call in a shard's queues: first in memory, then on the disk, one queue after the other.
final class CallSearch {
  /// The queues that are searched on the disk, and the time for them. Beyond either, the answer is marked as cut.
  private static let mostQueues: Int = 1_024
  private static let timeout: Interval = .seconds(2)

  private let host: QueueHost
  private let loop: EventLoop
  private let selection: CallSelection
  private let prefix: String
  private var done: (([AdminCallRecord], Bool) -> Void)?
  /// A queue's engine replaces the answer of its history.
  private var found: [QueueName: [AdminCallRecord]] = [:]
  private var onDisk: [QueueName] = []
  private var isCut: Bool = false

  init(
    for id: [UInt8], prefix: String, at host: QueueHost, on loop: EventLoop,
    done: @escaping ([AdminCallRecord], Bool) -> Void
  ) {
    self.host = host
    self.loop = loop
    self.prefix = prefix
    self.done = done
    selection = CallSelection(id: id)
  }

  func start() {
    host.table.walk(.surveyed, behind: { [prefix] in $0.main.description < prefix }, visit: visit) {
      [self] in
      let histories: QueueHistories = host.histories
      for (name, calls) in histories.retired.calls(selection, at: loop.now)
        + histories.unloaded.calls(selection, at: loop.now)
      where name.main.description.hasPrefix(prefix) {
        found[name] = found[name] ?? calls
      }
      if !onDisk.isEmpty { loop.schedule(after: Self.timeout) { [self] in finish(isCut: true) } }
      searchNext()
    }
  }

  private func visit(_ record: QueueRecord) -> Bool {
    guard record.name.main.description.hasPrefix(prefix) else { return false }
    if let queue = record.queue, queue.isServing,
      !queue.engine.needsSearch(.calls(selection))
    {
      add(
        queue.engine.calls(selection, paged: PagedRows(), at: loop.now),
        of: record.name)
    } else if onDisk.count < Self.mostQueues {
      onDisk.append(record.name)
    } else {
      isCut = true
    }
    return true
  }

  private func searchNext() {
    guard done != nil, let name = onDisk.popLast() else { return finish(isCut: isCut) }
    let reply: QueueDesk.Reply<[AdminCallRecord]> = { [self] result in
      switch result {
      case .success(let calls): add(calls, of: name)
      case .failure(let fault): if fault.code != .notFound { isCut = true }
      }
      host.planner.add(.routine, searchNext)
    }
    host.desk.search(name, for: .calls(selection), reply) { [self] queue, rows in
      queue.engine.calls(selection, paged: rows, at: loop.now)
    }
  }

  private func add(_ calls: [AdminCallRecord], of name: QueueName) {
    if !calls.isEmpty { found[name] = calls }
  }

  private func finish(isCut: Bool) { done.take()?(found.values.flatMap { $0 }, isCut) }
}
