internal import Base
internal import Grpc
internal import Http
internal import Json
internal import P2P
internal import TaskMessages
internal import Tasks

/// The agent for programs that speak ANP: its description, its skills as an OpenRPC interface, and calls of these over JSON-RPC.
/// A call becomes a task of the agent, and is answered with its result. Lives on the loop.
final class AnpServer: HttpHandler {
  private let tasks: TaskHost
  private let cards: CardExchange
  private let own: PeerID
  private var waiting = 0

  init(_ tasks: TaskHost, _ cards: CardExchange, _ own: PeerID) {
    self.tasks = tasks
    self.cards = cards
    self.own = own
  }

  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    let base = "http://\(request.header("host") ?? "localhost")/agent"
    switch (request.method, request.path) {
    case ("GET", "/agent/ad.json"), ("GET", "/agent/interface.json"):
      guard let card = cards.own else {
        return responder.respond(.refusal(404, code: "not_found", "the agent has no card yet"))
      }
      let form = AnpForm(card: card, base: base)
      let isCard = request.path == "/agent/ad.json"
      responder.respond(Self.response(isCard ? form.description : form.interface))
    // As with A2A: browsers name the page's site, programs send no such field.
    case ("POST", "/agent/rpc") where request.header("origin") != nil:
      responder.respond(.refusal(403, code: "forbidden", "web pages may not act for the agent"))
    case ("POST", "/agent/rpc"): call(request.body, responder)
    case (_, "/agent/ad.json"), (_, "/agent/interface.json"), (_, "/agent/rpc"):
      responder.respond(.refusal(405, code: "bad_request", "GET documents, POST calls"))
    default:
      responder.respond(.refusal(404, code: "not_found", "the agent is at /agent/ad.json"))
    }
  }

  private static func response(_ json: JsonValue) -> HttpResponse {
    HttpResponse(
      status: 200, headers: [("content-type", "application/json")], body: json.bytes)
  }

  // MARK: calls

  /// Errors of JSON-RPC, with AgentAnycast's -32000 for what went wrong with the task.
  private enum ErrorCode: Int64 {
    case noJson = -32_700
    case noRequest = -32_600
    case noMethod = -32_601
    case task = -32_000
  }

  private func call(_ body: [UInt8], _ responder: HttpResponder) {
    let request = JsonValue(parsing: body, within: .exact)
    let id = request?["id"] ?? .null
    func answer(_ name: String, _ value: JsonValue) {
      responder.respond(
        Self.response(.object([("jsonrpc", .string("2.0")), ("id", id), (name, value)])))
    }
    func fail(_ problem: ErrorCode, _ why: String) {
      answer("error", .object([("code", .integer(problem.rawValue)), ("message", .string(why))]))
    }
    guard let request else { return fail(.noJson, "the request is no JSON") }
    guard let method = request["method"]?.text else { return fail(.noRequest, "no method") }
    guard let skill = cards.own?.skills.first(where: { $0.id == method }) else {
      return fail(.noMethod, "the agent has no skill \(method)")
    }
    guard waiting < Limits.anpCalls else { return fail(.task, "too many calls wait for the agent") }
    let message = AnycastMessage(asking: AnpForm.text(of: request["params"]))
    var asked = TaskRequest(to: .peer(own), message)
    asked.skillID = skill.id
    waiting += 1
    tasks.ask { [self] (made: Result<AnycastTask, _>) in
      guard case .success(let task) = made else {
        waiting -= 1
        if case .failure(let error) = made { fail(.task, error.message) }
        return
      }
      tasks.wait(for: task.taskID, seconds: Limits.anpSeconds) { [self] ended in
        waiting -= 1
        guard let ended else { return fail(.task, "the task \(task.taskID) is gone") }
        switch ended.status {
        case .completed:
          if let flaw = ended.artifacts.flatMap(\.parts).compactMap(\.flaw).first {
            return fail(.task, "the agent's result cannot be carried: \(flaw)")
          }
          answer("result", AnpForm.result(of: ended, skill))
        case .submitted, .working:
          fail(.task, "the agent has not ended the task \(task.taskID) in \(Limits.anpSeconds) s")
        default:
          fail(.task, ended.statusName.lowercased() + (ended.note.map { ": " + $0 } ?? ""))
        }
      }
    } _: { [asked] engine, now, effects throws(TaskFault) in
      try engine.send(asked, at: now, into: &effects)
    }
  }
}
