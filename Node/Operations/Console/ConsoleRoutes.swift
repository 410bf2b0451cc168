import Accounts
import Console
import DataPlane
import Http
import NodeCore

extension OperatedNode {
  /// Answers a GET or HEAD below `/console`. The page's files are public; its data is for operators.
  func answerConsole(_ request: HttpRequest, _ responder: HttpResponder) {
    if let file = Page.file(at: request.path) { return responder.send(file.bytes, as: file.type) }
    if request.path == "/console/" {
      return responder.send(HttpResponse(status: 308, headers: [("location", "../console")]))
    }
    let route = SkillViews.Route(rawValue: request.path)
    guard request.path == "/console/state" || route != nil, let console else {
      return responder.send(Fault(.notFound, "the console is at /console"))
    }
    let home = responder.loop
    // Loopback needs a token, too: a browser on this machine also runs the pages of strangers.
    let credential = request.header("authorization")
    guard adminTokens.isOperator(credential, request.peer, needsCredential: true, at: home.now)
    else {
      return responder.send(
        Fault(.forbidden, "the console needs a valid admin token (posthouse admin token)"))
    }
    if shards[0].isSealed { return responder.send(Fault(.draining)) }
    // Taken on its loop, so that no other thread releases the request.
    let pending = LoopBound(Optional(responder), on: home)
    let reply: ConsoleHost.Reply = { result in
      home.post {
        guard let responder = pending.value.take() else { return }
        switch result {
        case .success(let bytes): responder.send(bytes, as: "application/json")
        case .failure(let fault): responder.send(fault)
        }
      }
    }
    guard let route else { return console.overview(reply) }
    guard let skills = console.skills else {
      return responder.send(Fault(.unavailable, "this node serves no skills"))
    }
    skills.answer(route, query: request.query, reply)
  }
}

extension HttpResponder {
  fileprivate func send(_ response: HttpResponse) {
    var response = response
    response.headers.removeAll { $0.0 == "cache-control" }
    response.headers += Page.headers
    respond(response)
  }

  fileprivate func send(_ body: [UInt8], as type: String) {
    send(HttpResponse(status: 200, headers: [("content-type", type)], body: body))
  }

  fileprivate func send(_ fault: Fault) {
    send(HttpResponse.refusal(fault.code.http, code: fault.code.rawValue, "\(fault)"))
  }
}
