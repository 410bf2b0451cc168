import ClusterMessages
package import ControlPlane
package import NodeCore
import PeerRpc

/// Repairs damaged files of runs from other nodes' copies, on a thread of its own, and answers the same calls of other nodes.
///
/// An agent's read waits for the repair, and then runs again. While the repair fails, reads of the run fail with `unavailable`
/// if a node did not answer or may yet catch up, and otherwise with `damaged`. The file stays, so no reader skips its messages,
/// and the slot gets no new replica. Publishes continue.
///
/// RocksDB's files, the log, the head marks, and files of runs that are missing or cut short at a start are not repaired in
/// place. The node names the file, and must be started on an empty directory.
package final class RepairHost: @unchecked Sendable {
  private struct Waiter: Sendable {
    var file: String
    var done: @Sendable (Fault?) -> Void
  }

  private unowned let node: NodeContext
  private unowned let cluster: ClusterHost
  private let thread: RepairThread
  private let scrub: Scrub
  let report: RepairReport
  private let waiters = Lock<(last: UInt64, all: [UInt64: Waiter])>((0, [:]))
  /// For the thread alone.
  private var schedule = RepairSchedule()

  /// Before the node listens for others.
  package init(cluster: ClusterHost) {
    self.cluster = cluster
    node = cluster.node
    thread = RepairThread(cluster)
    report = RepairReport(cluster.node)
    scrub = Scrub(cluster, report)
    serve(ClusterService.repair) { store, request throws(Fault) in try store.answer(request) }
    serve(ClusterService.chains) { store, request throws(Fault) in try store.answer(request) }
  }

  private func serve<Request, Response>(
    _ method: ClusterService.Method<Request, Response>,
    _ answer: @escaping @Sendable (Store, Request) throws(Fault) -> Response
  ) {
    cluster.calls.serve(method) { [unowned node] request, _, reply in
      node.store.read { store in reply(Result { () throws(Fault) in try answer(store, request) }) }
    }
  }

  package func start() {
    thread.start(named: "repair") { [self] in step() }
    scrub.start()
  }

  /// Ends the threads. Before the store closes.
  package func stop() {
    thread.stop()
    scrub.stop()
  }

  /// Calls `done` once, on any thread, after the next attempt to repair a file: with nil if the file is repaired.
  func afterRepair(of file: String, _ done: @escaping @Sendable (Fault?) -> Void) {
    let busy = RepairHost.underRepair(file)
    let ticket = waiters.withLock { waiters -> UInt64? in
      guard waiters.all.count < RepairLimits.waitingReads else { return nil }
      waiters.last += 1
      waiters.all[waiters.last] = Waiter(file: file, done: done)
      return waiters.last
    }
    guard let ticket else { return done(busy) }
    thread.wake()
    let loop = cluster.loop
    loop.post { [self] in
      loop.schedule(after: RepairLimits.readTimeout) { [self] in release(ticket, busy) }
    }
  }

  static func underRepair(_ file: String) -> Fault {
    Fault(.unavailable, "file \(file) is damaged, and is being repaired from replicas")
  }

  private func release(_ ticket: UInt64, _ fault: Fault?) {
    waiters.withLock { $0.all.removeValue(forKey: ticket) }?.done(fault)
  }

  private func step() {
    // The waiters first: the file of each is then listed, or repaired already.
    let waiting = waiters.withLock { $0.all }
    let damaged = node.store.damagedRunFiles
    schedule.receiveDamaged(damaged, at: thread.now)
    for (ticket, waiter) in waiting {
      schedule.receiveRead(of: waiter.file)
      if !damaged.contains(waiter.file) { release(ticket, nil) }
    }
    report.show(unrepaired: schedule.faults, at: thread.now)
    guard let file = schedule.nextFile(at: thread.now) else {
      return thread.rest(RepairLimits.poll)
    }

    var attempt = FileRepair(file: file, store: node.store, cluster: cluster, thread: thread)
    var fault: Fault?
    do throws(Fault) { try attempt.run() } catch { fault = error }
    if let other = fault, Store.damagedFile(other) != file {
      fault = Fault(.unavailable, "file \(file) is damaged, and its repair failed: \(other)")
    }
    if fault == nil || !attempt.repaired.isEmpty {
      report.receiveRepair(of: file, runs: attempt.repaired, at: thread.now)
    }
    if let fault, !schedule.faults.contains(fault), !thread.isStopping {
      node.log.error("repair failed", ["why": .of(fault)])
    }
    schedule.receiveOutcome(of: file, fault, at: thread.now)
    for (ticket, waiter) in waiters.withLock({ $0.all }) where waiter.file == file {
      release(ticket, fault)
    }
  }
}

extension RepairHost: FileRepairer {
  package func repair(
    _ file: String, repairs: Int, failed: Fault?, _ retry: @escaping @Sendable (Fault?) -> Void,
    or giveUp: (Fault?) -> Void
  ) {
    guard Store.isRunFile(file) else {
      report.receiveDamagedTable(file)
      return giveUp(nil)
    }
    if let failed, Store.damagedFile(failed) == file { return giveUp(failed) }
    guard repairs < RepairLimits.repairsPerRead else { return giveUp(Self.underRepair(file)) }
    afterRepair(of: file, retry)
  }
}
