import AdminMessages
import DataPlane
import NodeCore
import Queue

/// Shows a shard's queues to operators, without loading or waking any.
struct QueueViews {
  let host: QueueHost
  let loop: EventLoop

  /// nil: the queue has not been loaded yet, or neither exists nor is asked for.
  func view(of record: QueueRecord) -> QueueView? {
    if let queue = record.queue, queue.isServing {
      if queue.exists { return (record.name, queue.engine.facts(at: loop.now), false) }
      return queue.engine.history.isUnserved ? (record.name, .empty, true) : nil
    }
    return record.stub.map {
      (record.name, $0.facts(totals: totals(of: record), at: loop.now.monotonic), false)
    }
  }

  func figures(of name: QueueName) -> AdminQueueFigures? {
    let record: QueueRecord? = host.table[name]
    if let queue = record?.queue, queue.isServing { return queue.engine.figures(at: loop.now) }
    guard let record, let stub = record.stub else {
      return host.histories.retired[name]?.figures(at: loop.now)
    }
    let history: QueueHistory =
      host.histories.unloaded[name] ?? record.queue?.engine.history ?? host.histories.blank
    return stub.figures(history, totals: totals(of: record), at: loop.now)
  }

  /// The engine takes the totals over in the course of its load.
  private func totals(of record: QueueRecord) -> QueueFacts.Totals {
    host.histories.totals(of: record.name) + (record.queue?.engine.totals ?? .zero)
  }

  func list(
    prefix: String, after: String, atMost: Int, visit: @escaping (QueueView) -> Void,
    done: @escaping () -> Void
  ) {
    func isBefore(_ name: QueueName) -> Bool {
      let skill: String = name.main.description
      return skill < prefix || skill <= after
    }
    var skills: Int = 0
    var last: QueueName?
    func offer(_ view: QueueView) {
      if last == view.name { return }
      if exchange(&last, with: view.name)?.main != view.name.main { skills += 1 }
      if skills <= atMost { visit(view) }
    }
    var unserved: [QueueName] = host.histories.retired.unserved
      .filter { !isBefore($0) && $0.main.description.hasPrefix(prefix) }.sorted {
        $1.isListed(before: $0)
      }
    host.table.walk(.all, behind: isBefore) { record in
      guard record.name.main.description.hasPrefix(prefix) else { return false }
      while unserved.last?.isListed(before: record.name) == true {
        offer((unserved.removeLast(), .empty, true))
      }
      if let view = view(of: record) {
        offer(view)
      } else if record.isUnreported {
        // Until its first load, a stored queue is listed without figures.
        offer((record.name, .empty, false))
      }
      return skills <= atMost
    } done: {
      for name in unserved.reversed() { offer((name, .empty, true)) }
      done()
    }
  }

  func survey(visit: @escaping (QueueView) -> Void, done: @escaping () -> Void) {
    var rest = Set<QueueName>(host.histories.retired.unserved + host.histories.unloaded.names)
    host.table.walk(.surveyed) { record in
      if let view = view(of: record) {
        rest.remove(record.name)
        visit(view)
      }
      return true
    } done: {
      host.planner.repeatWhile {
        guard let name = rest.popFirst() else {
          done()
          return false
        }
        if let view = host.table[name].flatMap(view) ?? unservedView(of: name) { visit(view) }
        return true
      }
    }
  }

  /// The view of an unserved skill whose callers have left.
  func unservedView(of name: QueueName) -> QueueView? {
    host.histories.retired[name]?.isUnserved == true ? (name, .empty, true) : nil
  }
}
