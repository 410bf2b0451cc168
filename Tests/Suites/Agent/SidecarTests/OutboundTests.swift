import Base
import Http
import Json
import Loop
import TaskMessages
import Testing

@testable import Sidecar

/// Decisions only: no test here opens a connection.
@Suite("Calls to other agents' servers") struct OutboundTests {
  private static func address(_ text: String) -> WebAddress { WebAddress(text)! }

  private func reply(
    _ status: Int, _ body: String, at url: String = "http://10.0.0.7:8080/"
  ) -> Result<OutboundClient.Reply, WebFault> {
    var answer = WebAnswer(status: status)
    answer.body = Array(body.utf8)
    return .success(OutboundClient.Reply(answer: answer, address: Self.address(url)))
  }

  /// The outcome of a search at 10.0.0.7:8080 that gets this answer at its first place, and 404 at the others.
  private func search(_ body: String, status: Int = 200, listing: [String] = []) throws -> String {
    let address = Self.address("http://10.0.0.7:8080/")
    let rules = OutboundRules(privateHosts: try OutboundRules.patterns(listing, "list"))
    var search = A2ACardSearch(address, from: .local(address), rules)
    var outcome = search.receive(reply(status, body))
    while outcome == nil { outcome = search.receive(reply(404, "")) }
    switch outcome! {
    case .found(let remote): return "\(remote.form) \(remote.binding) \(remote.address)"
    case .down(let why): return "down: \(why)"
    case .refused(let why): return "refused: \(why)"
    }
  }

  private func card(_ interfaces: (url: String, binding: String, version: String)...) -> String {
    let all = interfaces.map {
      #"{"url":"\#($0.url)","protocolBinding":"\#($0.binding)","protocolVersion":"\#($0.version)"}"#
    }
    return #"{"supportedInterfaces":[\#(all.joined(separator: ","))]}"#
  }

  @Test("A card leads to the newest version, and to gRPC when there is nothing else")
  func order() throws {
    let grpc = ("10.0.0.7:8080", "GRPC", "1.0")
    let all = card(
      grpc, ("/rpc", "JSONRPC", "0.3"), ("http://10.0.0.8/", "JSONRPC", "1.0"),
      ("a", "HTTP+JSON", "1.0"))
    #expect(try search(all) == "current rest http://10.0.0.7:8080/a")
    #expect(try search(card(grpc)) == "current grpc http://10.0.0.7:8080/")
    #expect(
      try search(#"{"url":"http://10.0.0.7:8080"}"#) == "anycast jsonRpc http://10.0.0.7:8080/")
  }

  @Test(
    "A card's address is followed or named",
    arguments: [
      ("http://0.0.0.0:8080/rpc", [], "http://10.0.0.7:8080/rpc"),
      ("http://[::]:8080/", [], "http://10.0.0.7:8080/"),
      ("http://localhost:8080/", [], "http://10.0.0.7:8080/"),
      ("https://a.example/", [], "https://a.example/"), ("http://a.example/", [], nil),
      ("http://10.0.0.7:9000/", [], nil), ("https://10.0.0.8/", [], nil),
      ("https://[::ffff:10.0.0.8]/", [], nil), ("ftp://a.example/", [], nil),
      ("http://10.0.0.7:9000/", ["10.0.0.7:9000"], "http://10.0.0.7:9000/"),
      ("http://10.0.0.8/", ["10.0.0.0/24"], "http://10.0.0.8/"),
    ] as [(String, [String], String?)])
  func addresses(url: String, listing: [String], called: String?) throws {
    let got = try search(#"{"url":"\#(url)","protocolVersion":"0.3.0"}"#, listing: listing)
    if let called {
      #expect(got == "earlier jsonRpc \(called)")
    } else {
      #expect(got.hasPrefix("refused: the agent's card at") && got.contains(url))
    }
  }

  @Test(
    "Only a server without a card is called at the URL itself",
    arguments: [
      (404, "", "earlier"), (501, "", "earlier"), (200, "<html>", "earlier"),
      (200, #"{"status":"ok"}"#, "earlier"), (200, #"{"url":"/rpc",}"#, "refused"),
      (200, #"{"name":"a"}"#, "refused"), (401, "", "refused"), (503, "", "down"),
    ])
  func cards(status: Int, body: String, outcome: String) throws {
    let got = try search(body, status: status)
    #expect(got.hasPrefix(outcome))
    #expect(
      outcome == "earlier"
        || got.contains("card at http://10.0.0.7:8080/.well-known/agent-card.json"))
  }

  @Test("Special-purpose addresses are private, also inside IPv6")
  func privateAddresses() {
    let closed = [
      "0.0.0.0", "10.1.2.3", "100.64.0.1", "127.0.0.2", "169.254.0.1", "172.31.0.1", "192.168.0.1",
      "224.0.0.1", "::", "::1", "fd00::1", "fe80::1%eth0", "::ffff:127.0.0.1", "64:ff9b::a00:1",
      "2002:a00:1::", "a.localhost",
    ]
    #expect(closed.filter { !HostName.isPrivate($0) } == [])
    let open = ["1.2.3.4", "172.32.0.1", "100.128.0.1", "2a00::1", "::ffff:1.2.3.4", "a.example"]
    #expect(open.filter(HostName.isPrivate) == [])
  }

  @Test("The owner's list binds every caller; a remote caller reaches no private address")
  func lists() throws {
    func allows(_ url: String, _ hosts: [String], isLocal: Bool = true) throws -> Bool {
      let address = Self.address(url)
      return OutboundRules(hosts: try OutboundRules.patterns(hosts, "list"))
        .refusal(of: address, from: isLocal ? .local(address.origin) : .remote) == nil
    }
    #expect(try allows("http://10.0.0.7/", []))
    #expect(try !allows("http://10.0.0.7/", [], isLocal: false))
    #expect(try !allows("http://10.0.0.7/", ["*"], isLocal: false))
    #expect(try allows("http://10.0.0.7/", ["10.0.0.7"], isLocal: false))
    #expect(try !allows("https://b.a.example/", ["a.example"]))
    #expect(try allows("https://b.a.example/", ["*.a.example"]))
    #expect(try !allows("https://a.example:8443/", ["a.example:443"]))
    let filter = try #require(
      OutboundRules().filter(for: Self.address("https://a.example/"), from: .remote))
    #expect(filter("1.2.3.4") && !filter("10.0.0.7"))
  }

  private func remote(_ binding: A2ARemote.Binding) -> A2ARemote {
    var remote = A2ARemote(
      address: Self.address("http://a.example/b/"), binding: binding, form: .current,
      source: .remote)
    remote.tenant = "bill ing"
    remote.taskID = "t"
    return remote
  }

  @Test("Every request has the card's tenant, also after a restart")
  func tenant() throws {
    let message = AnycastMessage(asking: "a")
    for binding in [A2ARemote.Binding.jsonRpc, .rest, .grpc] {
      let stored = try #require(A2ARemote(row: remote(binding).row))
      #expect(stored == remote(binding))
      for (request, type) in [
        (stored.send(message), "SendMessage"), (stored.ask(), "GetTask"),
        (stored.cancel(), "CancelTask"),
      ] {
        switch binding {
        case .jsonRpc:
          #expect(JsonValue(a2a: request.body)?["params"]?["tenant"]?.text == "bill ing")
        case .rest: #expect(request.address.target.hasPrefix("/b/bill%20ing/"))
        case .grpc:
          #expect(
            try A2ASchema.current.json(request.body, as: type + "Request")["tenant"]?.text
              == "bill ing")
        }
      }
    }
  }

  @Test("A row of 0.1.0 is read, and its address stays trusted")
  func releasedRow() throws {
    let row =
      #"{"address":"http://10.0.0.7/a","contextID":"c","form":"current","isRest":true,"taskID":"t"}"#
    let remote = try #require(A2ARemote(row: Array(row.utf8)))
    #expect(remote.binding == .rest && remote.taskID == "t" && remote.source.trusts(remote.address))
  }

  @Test(
    "An outage is told from a refusal",
    arguments: [
      (503, "", "outage"), (502, "<html>", "outage"), (429, "", "outage"), (404, "nginx", "outage"),
      (404, #"{"error":{"code":404,"message":"no task"}}"#, "refusal"), (401, "", "refusal"),
      (200, #"{"error":{"code":-32001,"message":"no task"}}"#, "refusal"), (200, "{", "glitch"),
      (200, #"{"error":null,"result":{"id":"t","status":{"state":2}}}"#, "task"),
      (200, #"{"result":{"id":"t","status":"completed","artifacts":[{"parts":[{}]}]}}"#, "refusal"),
    ])
  func news(status: Int, body: String, kind: String) {
    #expect("\(remote(.jsonRpc).read(reply(status, body), of: .getTask))".hasPrefix(kind))
  }

  @Test("gRPC is not sent an integer that it would round")
  func rounding() {
    var message = AnycastMessage(asking: "a")
    message.parts[0].setData(.keyed(["id": .integer(1 << 60 + 1)]))
    #expect(remote(.grpc).flaw(of: message) != nil && remote(.rest).flaw(of: message) == nil)
  }
}
