internal import Base
public import Http

/// Calls a tool. The result may come at once or later, on the same loop; only the first one counts.
public typealias McpWork = (
  _ tool: String, _ arguments: McpArguments, _ done: @escaping (McpResult) -> Void
) -> Void

/// Serves an engine's tools over Streamable HTTP, on one loop. `McpLines` serves the same tools over a pipe.
///
///     let server = HttpServer(loops: [loop], bodyBytes: McpHttp.bodyBytes) { _ in
///       McpHttp(engine) { tool, arguments, done in done(.text("rain in \(arguments.text("town")!)")) }
///     }
public final class McpHttp: HttpHandler {
  private let engine: McpEngine
  private let work: McpWork
  private var waiting = 0
  /// Bytes of a request's body that its server has to take.
  public static let bodyBytes = Limits.mcpMessageBytes

  public init(_ engine: McpEngine, _ work: @escaping McpWork) {
    self.engine = engine
    self.work = work
  }

  public func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    switch engine.receive(request) {
    case .respond(let response): responder.respond(response)
    case .call(let call):
      guard waiting < Limits.mcpCalls else {
        return responder.respond(engine.response(to: call, .crowded))
      }
      waiting += 1
      work(call.call.tool, call.call.arguments) { [self] result in
        guard !responder.isAnswered else { return }
        waiting -= 1
        responder.respond(engine.response(to: call, result))
      }
    }
  }
}

extension McpResult {
  static let crowded = McpResult.failure(
    "\(Limits.mcpCalls) calls of tools wait for their results already: try again later")
}
