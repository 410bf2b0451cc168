import Accounts
import CatalogueHost
import ControlPlane
import DataPlane
import Grpc
import GrpcMessages
import Http
import NodeCore
package import Operations
import Quic
import RegistryHost
import ReplicationHost
import Synchronization

// Streams close with OK after `node drain` and under socket activation. After a SIGTERM without socket activation no
// successor is listening, so they close with UNAVAILABLE.
//
// A SLIM app reconnects within milliseconds if its stream closes with OK and the port is open, but many give up at a closed
// port. Until the successor serves, SLIM messages are relayed but not archived.
// A call that crosses the GOAWAY gets REFUSED_STREAM, which gRPC clients retry by themselves.
//
// Connections of libp2p peers cannot be handed over, as their Noise and TLS keys are in this process. They stay open until
// the successor serves, and the peers then make new reservations there, under the same peer id.
extension NodeHost {
  /// Has whoever runs this node drain it. False: it drains already.
  package func requestDrain(_ order: DrainOrder) -> Bool {
    let isFirst = drainOrder.withLock { held in
      if held != nil { return false }
      held = order
      return true
    }
    if isFirst { askForDrain() }
    return isFirst
  }

  /// Stops accepting, lets open calls end, ends agents' streams, closes the store. Blocks for at most the
  /// drain time and a little. The node first hands its slots over, as long as `goOn` says so.
  public func drain(handingOverWhile goOn: () -> Bool = { false }) {
    var order = drainOrder.withLock { held in
      let order =
        held
        ?? DrainOrder(
          inheritance.isHeldElsewhere ? .moving : .ending, grace: settings.drain,
          why: "asked to stop"
        )
      held = order
      return order
    }
    // The successor of a hot restart serves the same slots within milliseconds.
    if order.reason != .successor, goOn() {
      let began = Timestamp.monotonic()
      let half = Interval(nanoseconds: order.grace.nanoseconds / 2)
      let extra = Interval(nanoseconds: order.grace.nanoseconds / 8 * 3)
      handOverSlots(within: half, extraForLanes: extra, while: goOn)
      let spent = min(
        (Timestamp.monotonic() - began).nanoseconds, half.nanoseconds + extra.nanoseconds)
      order.grace = Interval(nanoseconds: order.grace.nanoseconds - spent)
    }
    readiness.setDraining(isMoving: order.reason != .ending)
    health.setAll(.notServing)
    log.info("draining", ["why": .of(order.why)])
    _ = loops[0].call { [tokenHost] in tokenHost?.stopParking() }
    if order.reason != .successor { tokenHost.callReporter.flush(sends: true) }
    switch order.reason {
    case .ending:
      peerRelay?.close()
      endServing(order)
      listeners.quic?.listener.close()
      sealRegistry()
      flushShards()
      finishReplication()
      stopLoops()
      closeStore()
    case .moving, .successor:
      peerRelay?.stopListening {}
      listeners.quic?.listener.stopAccepting()
      handOffAndDrain(order)
      // Two processes that read one UDP socket would take each other's packets.
      listeners.quic?.listener.close()
      for shard in shards { _ = shard.loop.call { shard.seal() } }
      sealRegistry()
      flushShards()
      finishReplication()
      closeStore()
      waitForSuccessor(order)
      part()
      stopLoops()
    }
    finishDrain()
  }

  /// The node serves as ever meanwhile, but its lanes take no new calls. A lent slot gets more time, as it cannot fail over.
  private func handOverSlots(
    within limit: Interval, extraForLanes extra: Interval, while goOn: () -> Bool
  ) {
    guard let cluster, let switchover = slots?.switchover else { return }
    let before = cluster.map.value.load(of: cluster.own).owned
    plane.eachShard { $0.beginStop() }
    cluster.loop.post { switchover.beginStop(within: limit) }
    waitUntil(limit) {
      switchover.isFinished.value || !goOn()
    }
    if switchover.isLending.value { waitUntil(extra) { switchover.isFinished.value || !goOn() } }
    let why = goOn() ? "timeout" : "a second signal"
    _ = cluster.loop.call { switchover.abandon(why: why) }
    guard cluster.map.value.load(of: cluster.own).owned < before else { return }
    // Publishes that were held are on their way to the new owners, and not every protocol would repeat them.
    var busy = shards
    waitUntil(.seconds(1)) {
      busy.removeAll { shard in shard.loop.call { shard.far?.hasUnanswered != true } ?? true }
      return busy.isEmpty || !goOn()
    }
  }

  /// Open calls get a moment to end by themselves; agents' streams never do.
  private func endServing(_ order: DrainOrder) {
    let servers = listeners.grpcServers
    for server in listeners.webServers { server.drain() }
    for server in servers { server.drain() }
    waitUntil(min(order.grace, .milliseconds(NodeLimits.callGraceMilliseconds))) {
      servers.allSatisfy { $0.sessionCount.load(ordering: .relaxed) == 0 }
    }
    for server in servers { server.closeAll(.unavailable, NodeHost.parting) }
    waitUntil(.seconds(1)) {
      servers.allSatisfy { $0.sessionCount.load(ordering: .relaxed) == 0 }
    }
  }

  /// Agents' streams end at once and in good order, but for those of SLIM apps: they go on until the other
  /// node accepts. What else is under way gets its time.
  private func handOffAndDrain(_ order: DrainOrder) {
    let servers = listeners.grpcServers
    if order.reason == .successor { listeners.adminListener?.leavePath() }
    for server in listeners.webServers { server.drain() }
    for server in servers { server.drain(sparingLasting: true) }
    plane.eachShard { $0.retireSessions(finally: false) }
    waitUntil(order.grace) { servers.allSatisfy { $0.callsUnderWay() == 0 } }
    // Calls that are left have no end of their own: watches, reflection, and calls whose time is
    // over.
    for server in servers {
      server.closeAll(.unavailable, NodeHost.parting, sparingLasting: true)
    }
    // Trailers leave, and idle connections after their GOAWAY. Who does not read is not waited for.
    waitUntil(.milliseconds(NodeLimits.partingMilliseconds)) {
      servers.allSatisfy { $0.openConnections(butLasting: true) == 0 }
        && listeners.webServers.allSatisfy { $0.connectionCount == 0 }
    }
  }

  /// Waits for a successor, as the directory is free. A process in line takes it within
  /// milliseconds; without one the wait ends at once.
  private func waitForSuccessor(_ order: DrainOrder) {
    let line =
      order.reason == .successor
      ? NodeLimits.successorMilliseconds : NodeLimits.lineMilliseconds
    waitUntil(.milliseconds(line)) { store.successorServes() != nil }
    guard store.successorServes() != nil else { return }
    waitUntil(.milliseconds(NodeLimits.successorMilliseconds)) { store.successorServes() == true }
  }

  /// Ends the streams of SLIM apps, which connect to the other node within milliseconds. A message that an app publishes
  /// meanwhile is lost in the app.
  private func part() {
    // Circuits end when their peers find the other node at once.
    peerRelay?.close()
    awaitPause()
    plane.eachShard { $0.retireSessions(finally: true) }
    for server in listeners.grpcServers { server.drain() }
    waitUntil(.milliseconds(NodeLimits.partingMilliseconds)) {
      listeners.grpcServers.allSatisfy { $0.openConnections(butLasting: false) == 0 }
    }
  }

  /// Waits for the end of an exchange between SLIM apps: a message, then none for 20 ms. Apps that talk at intervals have the
  /// longest time until their next message there.
  private func awaitPause() {
    func delivered() -> Int {
      shards.reduce(0) { $0 + ($1.loop.call { [shard = $1] in shard.counts.delivered } ?? 0) }
    }
    let atFirst = delivered()
    var last = atFirst
    var unchanged = 0
    waitUntil(.milliseconds(NodeLimits.pauseMilliseconds)) {
      if listeners.grpcServers.allSatisfy({ $0.openConnections(butLasting: false) == 0 }) {
        return true
      }
      let count = delivered()
      unchanged = count == last && count != atFirst ? unchanged + 1 : 0
      last = count
      return unchanged == 4
    }
  }

  private func sealRegistry() {
    if let cluster { _ = cluster.loop.call { cluster.seal() } }
    if let catalogue { _ = catalogue.loop.call { catalogue.seal() } }
    guard let host = registryHost else { return }
    _ = host.loop.call { host.seal() }
    waitUntil(.seconds(1)) { host.loop.call { host.isQuiet } ?? true }
  }

  private static let parting = "draining: the node is shutting down"

  /// Waits until everything that agents have sent and the loops have read is written, before the
  /// store closes.
  private func flushShards() {
    var quiet = 0
    waitUntil(.seconds(1)) {
      // Mail may be between two loops while each of them is quiet: seen twice, it is over.
      quiet =
        shards.allSatisfy { shard in shard.loop.call { shard.isQuiet } ?? true } ? quiet + 1 : 0
      return quiet == 2
    }
    tokenHost.callReporter.flush(sends: false)
  }

  /// Sends the last writes to the nodes that follow this one's slots, if they answer soon.
  private func finishReplication() {
    guard let slots else { return }
    waitUntil(.seconds(1)) { slots.leader.isCaughtUp }
    slots.leader.stop()
    _ = slots.cluster.loop.call { slots.recovery.noteStop() }
  }
}
