import AdminMessages
import BaseCrypto
import ClusterMessages
import Etcd
import Metadata
import NodeCore

/// Moves the metadata into a new etcd, of the kind that `cluster.metadata` names. Belongs to the cluster's loop.
///
/// The new etcd has a random id that no other node knows until the commit: one write to the old store, which names the new
/// etcd and is that store's last. A recovery has no old store; it copies the nodes' newest state and announces the record.
///
/// Changes are held while the rows are copied. After a crash before the commit the old store stays in use, and after it the
/// coordinator continues. For the few seconds until two more members are added, etcd does not survive the loss of a node.
///
/// If the first node starts on a copy of its directory from before the move, it uses its embedded store until it reaches
/// another node. Other nodes accept no map from it.
final class MetadataMove: @unchecked Sendable {
  enum Kind {
    case move
    /// An operator says that etcd is lost, and with it the nodes that do not answer.
    case recovery
    /// All nodes answer, and too few members have their data.
    case repair
  }

  /// A recovery raises revisions by this much, above any that only the lost nodes have seen.
  private static let margin: UInt64 = 100_000

  private unowned let host: EtcdHost
  private let kind: Kind
  private let source: UInt64?
  private var target: ClusterEtcd
  private var process: EtcdProcess?
  private var access: EtcdHost.Access?
  private var mayBeCommitted = false
  private var done: ((Fault?) -> Void)?
  private var local: LocalNode { host.local }
  private var roster: Roster { host.roster }

  init(_ kind: Kind, host: EtcdHost, _ done: @escaping (Fault?) -> Void) {
    self.kind = kind
    self.host = host
    self.done = done
    source = host.record?.id
    target = ClusterEtcd(
      generation: (host.record?.generation ?? 0) + 1, id: Random.uint64(),
      founding: host.roster.founding, external: host.settings.mode == .external)
  }

  func begin() {
    host.ask(Array(roster.linked.keys)) { [self] in
      if done == nil { return }
      do throws(Fault) {
        try checkNodes()
        if !target.external { try startMember() }
      } catch {
        return finish(error)
      }
      access = host.connect(to: target)
      awaitTarget(until: host.loop.now.monotonic + .seconds(Limits.etcdStartSeconds))
    }
  }

  private func checkNodes() throws(Fault) {
    let mode = host.settings.mode
    if mode == .embedded {
      throw Fault(.conflict, "\(local.name) has cluster.metadata = embedded")
    }
    guard host.isFit else { throw Fault(.unavailable, "\(local.name) does not serve its slots") }
    if mode == .auto, let other = host.betterFirstMember.map(host.name) {
      let advice = host.record == nil ? "install the same release on both" : "run this on \(other)"
      throw Fault(
        .conflict, "\(local.name) has only the bundled etcd, and \(other) runs another: \(advice)")
    }
    if mode == .auto, !host.canRunMember {
      throw Fault(
        .conflict,
        "\(local.name) cannot run \(host.settings.program): install a release, or correct cluster.etcd_program"
      )
    }
    let reports = roster.linked.keys.sorted().map {
      (name: host.name($0), said: host.reports[$0])
    }
    if kind != .move,
      let well = reports.first(where: { [.leads, .follows].contains($0.said?.health) })
    {
      throw Fault(.conflict, "etcd works at \(well.name): there is nothing to recover")
    }
    if kind == .recovery { return }
    for (name, report) in reports where report?.mode != mode.rawValue {
      if report != nil { throw Fault(.conflict, "\(name) has another cluster.metadata") }
      throw Fault(.unavailable, "\(name) does not answer, or its version does not know etcd")
    }
    let able = 1 + reports.filter { $0.said?.canRun == true }.count
    if kind == .move, mode == .auto, able < Limits.etcdMembers {
      throw Fault(
        .unavailable,
        "etcd needs \(Limits.etcdMembers) serving nodes with an etcd program; the cluster has \(able)"
      )
    }
  }

  private func startMember() throws(Fault) {
    let folder = try host.openFolder()
    // Moves that a crash interrupted have left their members' data.
    if host.record == nil { folder.removeData(through: target.generation) }
    let member = ClusterEtcdMember(node: local.own.value, nonce: Random.uint64(), votes: true)
    target.members = [member]
    target.bundled = EtcdUpgrade.startsBundled(
      after: host.record, reports: host.reportsByName.values.compactMap(\.self))
    process = EtcdProcess(member, of: target, in: folder, on: local, programs: host.programs)
  }

  /// Gives the running first member to the host, which has adopted the new record.
  func handOver(_ member: ClusterEtcdMember) -> EtcdProcess? {
    guard process?.member.nonce == member.nonce else { return nil }
    return process.take()
  }

  private func awaitTarget(until deadline: Instant) {
    access?.store.ask(.get(.key(RingRows.head), limit: 1)) { [self] answer in
      if done == nil { return }
      if case .got = answer { return kind == .move ? copyStore() : copyNodes() }
      guard process?.lastExit == "", host.loop.now.monotonic < deadline else {
        return finish(targetFault)
      }
      host.loop.schedule(after: .milliseconds(100)) { [self] in awaitTarget(until: deadline) }
    }
  }

  private var targetFault: Fault {
    let reasons = [process?.lastExit, access?.client.lastFailure].compactMap(\.self)
    return Fault(.unavailable, "the new etcd fails: \(reasons.first { !$0.isEmpty } ?? "")")
  }

  private static let overtaken = Fault(.conflict, "the metadata changed meanwhile: try again")

  private func copyStore() {
    guard let keeper = host.metadata.keeper else { return finish(Self.overtaken) }
    keeper.hold { [self] result in
      if case .failure(let fault) = result { return finish(fault) }
      var copy = keeper.now
      copy.base = keeper.directory
      let head = keeper.head
      write(copy) { [self] fault in
        keeper.release({ [self] draft throws(Fault) in
          if let fault { throw fault }
          guard done != nil, keeper.head == head, draft.etcd?.id == source else {
            throw Self.overtaken
          }
          mayBeCommitted = true
          draft.etcd = target
        }) { [self] result in
          // The keeper has passed the record to the host by now, unless the commit failed.
          if case .failure(let fault) = result, host.record?.id != target.id {
            return finish(fault)
          }
          finish(nil)
        }
      }
    }
  }

  private func copyNodes() {
    host.proof.learn(from: Array(roster.linked.keys)) { [self] learned in
      let own = roster.fullState(with: host.maps.newest)
      let isOurs = learned?.founding == roster.founding
      let states = [own] + [learned].compactMap { isOurs ? $0 : nil }
      var copy = RingKeeper.Draft(founding: roster.founding)
      do throws(Fault) {
        // Of two equal entries of a node the first counts, so the newest list goes first.
        try copy.take(ClusterState.merged(states) ?? own)
      } catch {
        return finish(error)
      }
      copy.intent = host.local.standing.value.intent
      let map = copy.ledger.current
      copy.ledger = RingLedger(current: map.raised(above: map.revision + Self.margin))
      // Restarted nodes do not remember the directory's number.
      copy.base = max(copy.base + Self.margin, target.generation << 40)
      write(copy) { [self] fault in
        guard fault == nil, done != nil, host.record?.id == source else {
          return finish(fault ?? Self.overtaken)
        }
        host.maps.adopt(target)
        finish(nil)
      }
    }
  }

  private func write(_ state: RingKeeper.Draft, _ written: @escaping (Fault?) -> Void) {
    var state = state
    state.etcd = target
    state.needsEtcd = false
    var batches = RingRows.batches(state)[...]
    func next() {
      guard let batch = batches.popFirst(), let access else { return written(nil) }
      access.store.ask(.transact(batch)) { [self] answer in
        if case .transacted = answer { next() } else { written(targetFault) }
      }
    }
    next()
  }

  /// Ends the move. The new member's data stays if the commit may have happened.
  func finish(_ fault: Fault?) {
    guard let done else { return }
    self.done = nil
    access?.client.close()
    if let process {
      process.stop()
      if fault != nil, !mayBeCommitted { try? host.openFolder().remove(process.data) }
    }
    process = nil
    done(fault)
  }
}

extension EtcdHost {
  /// Starts the move that the settings or a third node's join ask for, or the repair of an etcd that can never work again.
  func moveIfDue() {
    guard move == nil, isFit, loop.now.monotonic >= nextMove, let keeper = metadata.keeper else {
      return
    }
    if record == nil {
      guard keeper.now.needsEtcd || settings.mode == .external else { return }
    } else {
      // Of the nodes that could repair, the one with the smallest id does.
      guard outage != nil, etcdRoster.isBeyondRepair, canRunMember,
        roster.linked.keys.allSatisfy({ $0 > local.own || reports[$0]?.canRun == false })
      else { return }
    }
    let began = loop.now.monotonic
    start(record == nil ? .move : .repair) { [self] fault in
      guard let fault else { return }
      // The pause grows with the cost of the try.
      let now = loop.now.monotonic
      nextMove = now + Interval(nanoseconds: 2 * (now - began).nanoseconds)
      if obstacle != "\(fault)" { log.info("the metadata cannot move yet", ["why": .of(fault)]) }
      obstacle = "\(fault)"
    }
  }

  /// Carries out `posthouse metadata move`, `recover` or `upgrade`.
  func serve(_ request: AdminMoveMetadataRequest, _ done: @escaping @Sendable (Fault?) -> Void) {
    if move != nil {
      loop.schedule(after: .milliseconds(100)) { [self] in serve(request, done) }
    } else if request.upgrade {
      upgrade(done)
    } else if request.recover {
      guard outage != nil else {
        return done(Fault(.conflict, "the metadata's store answers: there is nothing to recover"))
      }
      start(.recovery, done)
    } else if settings.mode != .embedded, record?.external == (settings.mode == .external) {
      done(nil)
    } else {
      start(.move, done)
    }
  }

  private func start(_ kind: MetadataMove.Kind, _ done: @escaping (Fault?) -> Void) {
    if local.status.isSealed { return done(Fault(.draining)) }
    let next = MetadataMove(kind, host: self) { [self] fault in
      move = nil
      if fault == nil {
        if kind != .move { log.warn("etcd was lost: a new one holds the nodes' newest map") }
        ask(Array(roster.linked.keys)) {}
      }
      done(fault)
    }
    move = next
    next.begin()
  }
}
