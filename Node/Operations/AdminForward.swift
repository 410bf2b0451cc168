import Accounts
import AdminMessages
import ClusterMessages
package import ControlPlane
import DataPlane
import NodeCore
import PeerRpc

/// Operators' calls about what other nodes have: whichever node is asked, the owner answers. A call takes one hop, as
/// long as `Limits.clusterCallMilliseconds`, and `Limits.clusterCallBytes` each way.
package struct AdminForward: Sendable {
  package unowned let node: any OperatedNode
  /// The caller's name in the audit log of the node that answers.
  var actor = ""
  var timeout = Interval.milliseconds(Limits.clusterCallMilliseconds)
  typealias Answers = [(node: NodeID, answer: Result<[UInt8], Fault>)]

  // MARK: asking

  /// Has the owner of a channel answer: `here` when that is this node, on loop 0. What is done is done once: only a node
  /// that did nothing is asked again, elsewhere.
  func toOwner<Response: ProtoMessage & Sendable>(
    of channel: ChannelID, _ method: MethodDescriptor, _ request: [UInt8], _ home: EventLoop,
    isAgain: Bool = false, _ reply: @escaping @Sendable (Result<Response, Fault>) -> Void,
    here: @escaping @Sendable () -> Void
  ) {
    guard let cluster = node.cluster else { return here() }
    node.loops[0].post {
      let owner = owner(of: channel)
      if owner == cluster.own { return here() }
      if owner == .none {
        let fault = Fault(.unavailable, "no node has this channel's slot yet")
        return home.post { reply(.failure(fault)) }
      }
      ask(owner, method, request, home) { result in
        switch result {
        case .success(let answer) where answer.notOwner:
          if isAgain {
            return reply(.failure(Fault(.unavailable, "the channel moves to another node")))
          }
          // One of the two maps is older: the newer one comes within a moment.
          home.schedule(after: .milliseconds(300)) {
            toOwner(of: channel, method, request, home, isAgain: true, reply, here: here)
          }
        case .success(let answer):
          let read = try? Response(decoding: answer.answer)
          reply(read.map { .success($0) } ?? .failure(Fault(.internal, "an unreadable answer")))
        case .failure(let fault): reply(.failure(explain(fault, of: owner)))
        }
      }
    }
  }

  /// On loop 0.
  func owner(of channel: ChannelID) -> NodeID {
    node.links?.home.routes.owner(of: channel.slot) ?? .none
  }

  func explain(_ fault: Fault, of owner: NodeID) -> Fault {
    let name = node.cluster?.standing.value.nodes[owner]?.name ?? "\(owner)"
    return switch fault.code {
    case .unreachable: Fault(.unavailable, "\(name), which has this channel, does not answer")
    case .deadlineExceeded:
      Fault(.unavailable, "\(name), which has this channel, did not answer in time")
    case .unimplemented:
      Fault(.unimplemented, "\(name), which has this channel, runs an older version: ask it itself")
    default: fault
    }
  }

  /// Asks each of these nodes the same, side by side; `done` on `home`, in the order of `nodes`.
  func gather(
    _ method: MethodDescriptor, _ request: [UInt8], from nodes: [NodeID], _ home: EventLoop,
    _ done: @escaping @Sendable (Answers) -> Void
  ) {
    guard !nodes.isEmpty else { return home.post { done([]) } }
    let answers = Guarded<[NodeID: Result<[UInt8], Fault>]>([:])
    for id in nodes {
      ask(id, method, request, home) { answer in
        answers.change { $0[id] = answer.map(\.answer) }
        let all = answers.value
        if all.count == nodes.count { done(nodes.map { ($0, all[$0]!) }) }
      }
    }
  }

  private func ask(
    _ peer: NodeID, _ method: MethodDescriptor, _ request: [UInt8], _ home: EventLoop,
    _ done: @escaping @Sendable (Result<ClusterOperatorResponse, Fault>) -> Void
  ) {
    guard let cluster = node.cluster else { return done(.failure(RingAdmin.noCluster)) }
    let body = ClusterOperatorRequest(method: method.path, request: request, actor: actor)
    cluster.calls.call(peer, ClusterService.admin, body, timeout: timeout, on: home, done)
  }

  // MARK: answering

  /// Before the node listens for others.
  package func serve(on cluster: ClusterHost) {
    BackupAdmin.serve(node, on: cluster)
    node.recoveryKeys.serve(on: cluster)
    let runs = VerifyRuns(node)
    cluster.calls.serve(ClusterService.verify) { request, _, reply throws(Fault) in
      reply(.success(try runs.answer(request)))
    }
    cluster.calls.serve(ClusterService.admin) { [self] asked, _, reply in answer(asked, reply) }
  }

  /// On loop 0.
  private func answer(
    _ asked: ClusterOperatorRequest, _ reply: @escaping ClusterCalls.Answer<ClusterOperatorResponse>
  ) {
    let calls = AdminCalls(node: node, actor: asked.actor.isEmpty ? Operator().actor : asked.actor)
    let home = node.loops[0]
    @Sendable func give<Response: ProtoMessage>(_ result: Result<Response, Fault>) {
      reply(result.map { ClusterOperatorResponse(answer: $0.encoded()) })
    }
    /// False: the channel is another node's by now, and the caller is told so.
    func isOwn(_ name: String) throws(Fault) -> Bool {
      guard let (id, _, _) = ChannelInventory.identity(name, by: node.regions.value) else {
        throw Fault(.badChannelName)
      }
      if owner(of: id) == node.cluster?.own { return true }
      reply(.success(ClusterOperatorResponse(notOwner: true)))
      return false
    }
    func isOwn(queue text: String) throws(Fault) -> Bool {
      guard let name = QueueName(queueOrLane: text) else { throw QueueName.fault(text) }
      return try isOwn(ChannelName(logOf: name).description)
    }
    let queues = QueueAdmin(node: node, actor: calls.actor)
    do throws(Fault) {
      switch asked.method {
      case AdminService.getChannel.path:
        let request = try AdminChannelRequest(request: asked.request)
        if try isOwn(request.name) { calls.getChannelHere(request, home) { give($0) } }
      case AdminService.deleteChannel.path:
        let request = try AdminDeleteChannelRequest(request: asked.request)
        if try isOwn(request.name) { calls.deleteChannelHere(request, home) { give($0) } }
      case AdminService.listChannels.path:
        calls.listOwnChannels(try AdminListChannelsRequest(request: asked.request), home) {
          give($0)
        }
      case AdminService.listQueues.path:
        queues.listHere(try .init(request: asked.request), home) { give($0) }
      case AdminService.getQueue.path:
        let request = try AdminGetQueueRequest(request: asked.request)
        if try isOwn(queue: request.name) { queues.getHere(request, home) { give($0) } }
      case AdminService.getQueueActivity.path:
        let request = try AdminGetQueueActivityRequest(request: asked.request)
        if try isOwn(queue: request.name) {
          QueueInspector(node: node).activityHere(request, home) { give($0) }
        }
      case AdminService.findCall.path:
        QueueInspector(node: node).findHere(try .init(request: asked.request), home) { give($0) }
      case AdminService.changeQueue.path:
        let request = try AdminChangeQueueRequest(request: asked.request)
        if try isOwn(queue: request.name) {
          QueueChanges(node: node, actor: calls.actor).changeHere(request, home) { give($0) }
        }
      case AdminService.getReports.path:
        // Nobody is asked further, whatever the request says.
        var request = try AdminGetReportsRequest(request: asked.request)
        request.here = true
        calls.reports(request, home) { give($0) }
      default: throw Fault(.unimplemented, "no method \(asked.method)")
      }
    } catch {
      reply(.failure(error))
    }
  }

  package init(node: any OperatedNode, actor: String = "") {
    self.node = node
    self.actor = actor
  }
}
