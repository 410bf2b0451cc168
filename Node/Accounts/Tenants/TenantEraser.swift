import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import Token

/// Bounds of the erasure of deleted tenants.
enum ErasureLimits {
  /// Tenants that one node erases at once; others wait.
  static let tenants = 16
  /// Channels of one page, which are deleted side by side.
  static let channels = 200
  /// The time for one page, which may have to scan the names of all channels of a node.
  static let page = Interval.seconds(30)
  /// The time between two passes, and after a failed one.
  static let pause = Interval.milliseconds(200)
  static let retry = Interval.seconds(1)
  /// How long the answer to a deletion waits for the erasure: less than another node waits for that answer.
  static let answer = Interval.seconds(2)
  /// A node whose clock is further behind the cutoff is reported as the cause of the wait.
  static let clockLag = Interval.seconds(5)
}

/// Runs the erasures of deleted tenants whose accounts are on this node. The tenant's row says that one is pending, so it
/// resumes after a crash, and on the next owner of the slot. On loop 0.
///
/// A pass waits until a quorum of replicas has the row, and then asks the `ChannelEraser` of every node in turn.
///
/// Two things outlive an erasure. The tenant's registry entries stay until they expire. A node that was down and owned no slots
/// keeps its usage counts, and a later tenant of the same name is charged with them.
package final class TenantEraser: @unchecked Sendable {
  private struct Run {
    var org: String
    var pass: ErasurePass
    /// The nodes that the pass has still to ask, and the revision of the map at its start.
    var nodes: [NodeID] = []
    var revision: UInt64 = 0
  }

  private unowned let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private let loop: EventLoop
  /// Each has exactly one call or timer outstanding.
  private var runs: [TenantID: Run] = [:]
  private var stalls: [TenantID: Fault] = [:]

  package init(_ tokenHost: TokenHost) {
    self.tokenHost = tokenHost
    loop = tokenHost.loop
  }

  /// A tenant was deleted just now. `done` gets its view once the erasure has ended, or after `ErasureLimits.answer`.
  func begin(_ view: TenantView, _ done: @escaping (TenantView) -> Void) {
    // The engine's effects, which close the tenant's streams, come first.
    loop.post { [self] in tick() }
    wait(view, until: loop.now.monotonic + ErasureLimits.answer, LoopBound(done, on: loop))
  }

  private func wait(_ view: TenantView, until end: Instant, _ back: LoopBound<(TenantView) -> Void>)
  {
    loop.schedule(after: .milliseconds(20)) { [self] in
      let latest = tokenHost.accounts.deleted(view.id, at: loop.now) ?? view
      guard case .pending = latest.erasure, loop.now.monotonic < end else {
        return back.value(latest)
      }
      wait(view, until: end, back)
    }
  }

  /// Once a second: starts what is pending, and reports what is stalled to `posthouse check`.
  func tick() {
    for tenant in tokenHost.accounts.pendingErasures
    where runs[tenant] == nil && runs.count < ErasureLimits.tenants {
      beginPass(tenant)
    }
    guard let tenant = stalls.keys.min(), let org = runs[tenant]?.org else {
      return node.problems.end("erasure")
    }
    let more = stalls.count > 1 ? " and \(stalls.count - 1) more" : ""
    node.problems.say(
      "erasure", isWarning: true, "cannot erase deleted tenant \(org)\(more): \(stalls[tenant]!)",
      cure: "fix the cause; the erasure then resumes")
  }

  /// The tenant's erasure, if it is this node's to run. Otherwise the run is forgotten.
  private func pending(_ tenant: TenantID) -> (org: String, cutoff: Instant)? {
    if !tokenHost.plane.isSealed, node.readiness.withheld == nil,
      tokenHost.cluster?.owns(tenant) != false,
      let found = tokenHost.accounts.pendingErasure(of: tenant)
    {
      return found
    }
    runs[tenant] = nil
    stalls[tenant] = nil
    return nil
  }

  // MARK: a pass

  private func beginPass(_ tenant: TenantID) {
    guard let (org, cutoff) = pending(tenant) else { return }
    let map = tokenHost.host?.map.value
    let own = tokenHost.host?.own ?? .none
    let others = map?.nodes.filter { $0.state != .gone && $0.id != own }.map(\.id) ?? []
    runs[tenant] = Run(
      org: org, pass: ErasurePass(cutoff: cutoff), nodes: others + [own],
      revision: map?.revision ?? 0)
    // A failover undoes a deletion that has no quorum, and the tenant would come back without its channels.
    guard let quorum = node.awaitedQuorum else { return ask(tenant, after: "") }
    quorum.confirm([tokenHost.homes.slot(of: tenant)], at: tokenHost.lastWrite) { [self] fault in
      loop.post { [self] in
        if let fault { fail(tenant, fault) } else { ask(tenant, after: "") }
      }
    }
  }

  private func ask(_ tenant: TenantID, after: String) {
    guard pending(tenant) != nil, let run = runs[tenant] else { return }
    guard let peer = run.nodes.last else { return endPass(tenant, run) }
    let request = ClusterEraseRequest(
      tenant: run.org, cutoffUnixNs: run.pass.cutoff.nanoseconds, after: after)
    guard let cluster = tokenHost.host, peer != cluster.own else {
      return ChannelEraser(tokenHost, request) { [self] in receive($0, from: peer, tenant) }.begin()
    }
    cluster.calls.call(
      peer, ClusterService.erase, request, timeout: ErasureLimits.page, on: loop
    ) { [self] in
      receive($0, from: peer, tenant)
    }
  }

  private func receive(
    _ result: Result<ClusterEraseResponse, Fault>, from peer: NodeID, _ tenant: TenantID
  ) {
    guard var run = runs[tenant] else { invariantFailure("a page without an erasure") }
    let name = tokenHost.host?.map.value.node(peer)?.name ?? node.settings.nodeName
    var next = ""
    switch result {
    case .success(let page):
      tokenHost.receiveErased(channels: Int(clamping: page.erased), of: tenant)
      run.pass.add(page, revision: run.revision)
      next = page.next
      if run.pass.cutoff - Instant(nanoseconds: max(0, page.wallUnixNs)) > ErasureLimits.clockLag {
        return fail(tenant, Fault(.unavailable, "the clock of \(name) is behind"))
      }
    case .failure(let fault):
      // A node without slots has only replicas, which follow their owners when it is back.
      guard tokenHost.host?.owners.contains(peer) == false else {
        let why = fault.code == .unimplemented ? "it runs an older version" : "\(fault)"
        return fail(tenant, Fault(fault.code, "\(name): \(why)"))
      }
    }
    if next.isEmpty { run.nodes.removeLast() }
    runs[tenant] = run
    ask(tenant, after: next)
  }

  private func endPass(_ tenant: TenantID, _ run: Run) {
    stalls[tenant] = nil
    tokenHost.receive(run.pass, of: tenant)
    loop.schedule(after: ErasureLimits.pause) { [self] in beginPass(tenant) }
  }

  private func fail(_ tenant: TenantID, _ fault: Fault) {
    stalls[tenant] = fault
    loop.schedule(after: ErasureLimits.retry) { [self] in beginPass(tenant) }
  }
}

extension ErasurePass {
  fileprivate mutating func add(_ page: ClusterEraseResponse, revision: UInt64) {
    found += Int(min(page.erased &+ page.remaining, UInt64(ErasureLimits.channels)))
    if page.newestUnixNs != 0 {
      newest = max(newest ?? .zero, Instant(nanoseconds: page.newestUnixNs))
    }
    clock = min(clock, Instant(nanoseconds: page.wallUnixNs))
    if page.revision != revision { isComplete = false }
  }
}
