internal import Base
internal import Http
internal import Loop
internal import Mcp

/// The tools over HTTP. A caller that is not on this machine cannot have the daemon call private addresses, and one with a token
/// reads only its own tasks. Lives on the loop.
final class McpPort: HttpHandler {
  private struct Client: Hashable {
    var caller: Caller
    var isLocal: Bool
  }

  private let tools: McpTools
  private let access: PortAccess
  private let handleKey: [UInt8]
  /// At most two for each name that the file of tokens has had.
  private var servers: [Client: McpHttp] = [:]

  /// `handleKey`: see `TaskHandles`.
  init(_ tools: McpTools, _ access: PortAccess, handleKey: [UInt8]) {
    self.tools = tools
    self.access = access
    self.handleKey = handleKey
  }

  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    let authorization = request.header("authorization")
    guard let caller = access.caller(of: authorization) else {
      return responder.respond(challenge(authorization))
    }
    // A reverse proxy on this machine names the caller that it stands for.
    let isForwarded = ["forwarded", "x-forwarded-for"].contains { request.header($0) != nil }
    server(for: Client(caller: caller, isLocal: request.peer.isLocal && !isForwarded))
      .receive(request, responder)
  }

  func refusalOfLargeBody(authorization: String?) -> HttpResponse? {
    access.caller(of: authorization) == nil ? challenge(authorization) : nil
  }

  private func challenge(_ authorization: String?) -> HttpResponse {
    SidecarMetrics.shared.countMcpRefusal()
    return PortAccess.challenge(to: authorization)
  }

  private func server(for client: Client) -> McpHttp {
    if let known = servers[client] { return known }
    let handles = TaskHandles(key: handleKey, caller: client.caller)
    let made = McpHttp(McpTools.engine, tools.serving(handles, isLocal: client.isLocal).call)
    servers[client] = made
    return made
  }
}
