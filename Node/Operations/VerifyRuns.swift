import Accounts
import AdminMessages
import BaseCrypto
import ClusterMessages
import ControlPlane
import NodeCore
import PeerRpc

/// Archives that this node reads because an operator asked another one: that one asks on until the run is done. On loop 0.
final class VerifyRuns: @unchecked Sendable {
  unowned let node: any OperatedNode
  private var runs: [UInt64: Run] = [:]

  init(_ node: any OperatedNode) { self.node = node }

  /// One reading of the archive, filled by the thread for long work.
  private struct Run: Sendable {
    let state = Guarded(State())
    struct State: Sendable {
      var progress = AdminVerifyProgress()
      var fault: Fault?
      var hasEnded = false
      var askedAt = Timestamp.now()
    }
    func isForgotten(at wall: Instant) -> Bool {
      wall - state.value.askedAt > .seconds(Limits.verifyTimeoutSeconds)
    }
  }

  func answer(_ asked: ClusterVerifyRequest) throws(Fault) -> ClusterVerifyResponse {
    try asked.run == 0 ? begin(asked.request) : goOn(asked.run)
  }

  private func begin(_ bytes: [UInt8]) throws(Fault) -> ClusterVerifyResponse {
    let request = try AdminVerifyChannelsRequest(request: bytes)
    runs = runs.filter { !$0.value.isForgotten(at: Timestamp.now()) }
    guard runs.count < Limits.verifyRuns else {
      throw Fault(.unavailable, "its archive is being read for \(runs.count) others: try later")
    }
    let run = Run()
    let id = max(1, Random.uint64())
    runs[id] = run
    AdminCalls(node: node).verifyHere(
      request,
      { progress in
        run.state.change { state in
          let earlier = state.progress.findings
          state.progress = progress
          state.progress.findings = earlier + progress.findings
        }
        return !run.isForgotten(at: Timestamp.now())
      },
      { fault in
        run.state.change {
          $0.fault = fault
          $0.hasEnded = true
        }
      })
    return ClusterVerifyResponse(run: id)
  }

  private func goOn(_ id: UInt64) throws(Fault) -> ClusterVerifyResponse {
    guard let run = runs[id] else { throw Fault(.notFound, "that reading of the archive is over") }
    var out = AdminVerifyProgress()
    var fault: Fault?
    run.state.change { state in
      state.askedAt = Timestamp.now()
      out = state.progress
      let rest = out.findings.dropFirst(Limits.verifyFindings)
      out.findings.removeLast(rest.count)
      state.progress.findings = Array(rest)
      out.done = state.hasEnded && rest.isEmpty
      fault = out.done ? state.fault : nil
    }
    if out.done { runs[id] = nil }
    if let fault { throw fault }
    return ClusterVerifyResponse(run: id, progress: out.encoded())
  }
}

extension AdminCalls {
  /// Reads the archive of a channel's owner, or of every node.
  func verify(
    _ request: AdminVerifyChannelsRequest,
    _ send: @escaping @Sendable (AdminVerifyProgress) -> Bool,
    _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    guard let cluster = node.cluster, !request.here, cluster.map.value.version > 0 else {
      return verifyHere(request, send, done)
    }
    let node = node
    node.loops[0].post {
      var nodes = cluster.map.value.nodes.map(\.id)
      if !request.name.isEmpty {
        guard let (id, _, _) = ChannelInventory.identity(request.name, by: node.regions.value)
        else {
          return done(Fault(.badChannelName))
        }
        nodes = [AdminForward(node: node).owner(of: id)]
      }
      let reading = VerifyEverywhere(node, cluster, isOne: !request.name.isEmpty, send, done)
      reading.begin(nodes, AdminVerifyChannelsRequest(name: request.name, here: true))
    }
  }
}

/// Asks several nodes to read their archives, and makes one progress of theirs. On loop 0.
private final class VerifyEverywhere: @unchecked Sendable {
  private let node: any OperatedNode
  private let cluster: ClusterHost
  /// One channel's owner alone: its fault is the answer.
  private let isOne: Bool
  private let send: @Sendable (AdminVerifyProgress) -> Bool
  private let done: @Sendable (Fault?) -> Void
  private var parts: [NodeID: AdminVerifyProgress] = [:]
  private var left = 0
  private var missing: [AdminMissingNode] = []
  private var fault: Fault?
  private var isWanted = true
  private var loop: EventLoop { node.loops[0] }

  init(
    _ node: any OperatedNode, _ cluster: ClusterHost, isOne: Bool,
    _ send: @escaping @Sendable (AdminVerifyProgress) -> Bool,
    _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    self.node = node
    self.cluster = cluster
    self.isOne = isOne
    self.send = send
    self.done = done
  }

  func begin(_ nodes: [NodeID], _ request: AdminVerifyChannelsRequest) {
    left = nodes.count
    for id in nodes { ask(id, ClusterVerifyRequest(request: request.encoded())) }
  }

  /// `tries`: calls in a row without an answer. A node that reads may be slow to say so.
  private func ask(_ id: NodeID, _ request: ClusterVerifyRequest, tries: Int = 0) {
    let timeout = Interval.milliseconds(Limits.clusterCallMilliseconds)
    cluster.calls.call(id, ClusterService.verify, request, timeout: timeout, on: loop) {
      [self] result in
      do throws(Fault) {
        let answer = try result.get()
        if !answer.progress.isEmpty {
          let progress = try AdminVerifyProgress(request: answer.progress)
          receive(progress, from: id)
          if progress.done { return end(id, nil) }
        }
        if !isWanted { return end(id, nil) }
        loop.schedule(after: .milliseconds(answer.progress.isEmpty ? 20 : 200)) { [self] in
          ask(id, ClusterVerifyRequest(run: answer.run))
        }
      } catch {
        let isSilent = error.code == .deadlineExceeded || error.code == .unreachable
        guard isSilent, request.run > 0, tries < 2 else { return end(id, error) }
        loop.schedule(after: .seconds(1)) { [self] in ask(id, request, tries: tries + 1) }
      }
    }
  }

  private func receive(_ progress: AdminVerifyProgress, from id: NodeID) {
    var part = progress
    part.findings = []
    parts[id] = part
    let name = cluster.standing.value.nodes[id]?.name ?? "\(id)"
    tell(
      progress.findings.map {
        var finding = $0
        finding.node = name
        return finding
      })
  }

  private func tell(_ findings: [AdminVerifyFinding], isDone: Bool = false) {
    var out = AdminVerifyProgress()
    for part in parts.values {
      out.channels += part.channels
      out.records += part.records
      out.messages += part.messages
    }
    out.findings = findings
    // A reader that knows nothing of missing nodes must not take the rest for everything.
    out.done = isDone && missing.isEmpty
    out.missing = isDone ? missing : []
    if !send(out) { isWanted = false }
  }

  private func end(_ id: NodeID, _ why: Fault?) {
    if let why {
      let forward = AdminForward(node: node)
      fault = fault ?? forward.explain(why, of: id)
      missing.append(AdminMissingNode(id, in: node.cluster, why))
    }
    left -= 1
    if left > 0 { return }
    if isOne, let fault { return done(fault) }
    tell([], isDone: true)
    done(nil)
  }
}
