import Accounts
import AdminMessages
import ControlPlane
import DataPlane
import NodeCore
import Token

// Operators' calls about channels, whichever node they ask: the owner answers, and lists are of all nodes.
extension AdminCalls {
  private var forward: AdminForward { AdminForward(node: node, actor: actor) }

  func getChannel(
    _ request: AdminChannelRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminChannel, Fault>) -> Void
  ) {
    guard !request.here,
      let (id, _, _) = ChannelInventory.identity(request.name, by: node.regions.value)
    else {
      return getChannelHere(request, home, reply)
    }
    let calls = self
    forward.toOwner(of: id, AdminService.getChannel, request.encoded(), home, reply) {
      calls.getChannelHere(request, home, reply)
    }
  }

  func deleteChannel(
    _ request: AdminDeleteChannelRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminDeleteChannelResponse, Fault>) -> Void
  ) {
    guard request.confirm,
      let (id, _, _) = ChannelInventory.identity(request.name, by: node.regions.value)
    else {
      return deleteChannelHere(request, home, reply)
    }
    let calls = self
    forward.toOwner(of: id, AdminService.deleteChannel, request.encoded(), home, reply) {
      calls.deleteChannelHere(request, home, reply)
    }
  }

  // MARK: lists

  func listChannels(
    _ request: AdminListChannelsRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminListChannelsResponse, Fault>) -> Void
  ) {
    guard let cluster = node.cluster, !request.here, cluster.map.value.version > 0 else {
      return listChannelsHere(request, home, reply)
    }
    let forward = forward
    forward.gather(
      AdminService.listChannels, request.encoded(), from: cluster.owners, home
    ) { answers in
      var pages: [AdminListChannelsResponse] = []
      var missing: [AdminMissingNode] = []
      var fault: Fault?
      for (id, answer) in answers {
        do throws(Fault) {
          pages.append(try AdminListChannelsResponse(request: try answer.get()))
        } catch {
          missing.append(AdminMissingNode(id, in: self.node.cluster, error))
          fault = fault ?? error
        }
      }
      if pages.isEmpty, let fault { return reply(.failure(fault)) }
      var out = ChannelPages.merge(pages, limit: request.channelLimit)
      out.missing = missing
      reply(.success(out))
    }
  }

  /// Tenants of the nodes that answer.
  func listTenantsReached(
    _ action: TokenAction, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<[UInt8], Fault>) -> Void
  ) {
    let node = node
    node.loops[0].post {
      let request = TokenRequest(.admin(actor: "operator"), action)
      node.tokenHost.cluster!.listReached(request) { result, silent in
        let answer = result.flatMap { found -> Result<[UInt8], Fault> in
          guard case .tenants(let views, let next) = found else {
            return .failure(Fault(.internal, "an answer of the wrong shape"))
          }
          var out = AdminListTenantsResponse()
          out.tenants = views.map(self.tenant)
          out.next = next
          out.missing = silent.map { AdminMissingNode($0, in: node.cluster, Fault(.unreachable)) }
          return .success(out.encoded())
        }
        home.post { reply(answer) }
      }
    }
  }

  /// This node's part of a list of the cluster's channels. On loop 0.
  func listOwnChannels(
    _ request: AdminListChannelsRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminListChannelsResponse, Fault>) -> Void
  ) {
    guard let cluster = node.cluster, let links = node.links else {
      return listChannelsHere(request, home, reply)
    }
    let routes = links.routes
    let name = cluster.name
    let isOwn: @Sendable (UInt16) -> Bool = { routes.owns($0) }
    listChannelsHere(request, home, isOwn: isOwn) { result in
      reply(
        result.map { page in
          var page = page
          for at in page.channels.indices { page.channels[at].node = name }
          return ChannelPages.fit(page)
        })
    }
  }
}

extension AdminListChannelsRequest {
  var channelLimit: Int { limit == 0 ? 1000 : Int(min(limit, 1000)) }
}

/// Pages of channels of several nodes as one, in the order of the channels' ids.
enum ChannelPages {
  /// Each page begins behind the same channel; so does the result, with at most `limit` channels.
  static func merge(_ pages: [AdminListChannelsResponse], limit: Int) -> AdminListChannelsResponse {
    // Past the end of a page that goes on, another page's channels are not the next ones.
    let end = pages.compactMap { $0.next.isEmpty ? nil : $0.channels.last }
      .min { $0.channelID < $1.channelID }
    var out = AdminListChannelsResponse()
    for one in pages.flatMap(\.channels).sorted(by: { $0.channelID < $1.channelID }) {
      // One whose slot is being handed over may be listed by both nodes.
      if one.channelID == out.channels.last?.channelID { continue }
      if let end, one.channelID > end.channelID { break }
      if out.channels.count == limit {
        out.next = out.channels.last?.name ?? ""
        return out
      }
      out.channels.append(one)
    }
    out.next = end?.name ?? ""
    return out
  }

  /// A page that fits into a call between nodes: long lists of grants make it shorter.
  static func fit(
    _ page: AdminListChannelsResponse, bytes: Int = Limits.clusterCallBytes / 2
  ) -> AdminListChannelsResponse {
    var page = page
    while page.channels.count > 1, page.encoded().count > bytes {
      page.channels.removeLast(page.channels.count / 2)
      page.next = page.channels.last?.name ?? ""
    }
    return page
  }
}
