internal import Base
internal import Http
internal import Loop
internal import Mcp

/// The tools over HTTP. A caller that is not on this machine cannot have the daemon call private addresses. Lives on the loop.
final class McpPort: HttpHandler {
  private let local: McpHttp
  private let remote: McpHttp

  init(_ tools: McpTools) {
    local = McpHttp(McpTools.engine, tools.call)
    remote = McpHttp(McpTools.engine, tools.forRemoteCallers.call)
  }

  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    // A reverse proxy on this machine names the caller that it stands for.
    let isForwarded = ["forwarded", "x-forwarded-for"].contains { request.header($0) != nil }
    (request.peer.isLocal && !isForwarded ? local : remote).receive(request, responder)
  }
}
