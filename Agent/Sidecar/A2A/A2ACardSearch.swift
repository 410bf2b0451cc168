internal import Base
internal import Http
internal import Json
internal import Loop

/// Looks for the card of an agent at a URL, place by place, and chooses how the agent is called. A card that cannot be used is
/// named; only a server that has none is called at the URL itself. Pure.
/// The places are the URL's path and its root. A server without a card gets `message/send`, and then `tasks/send`.
struct A2ACardSearch {
  enum Outcome: Equatable {
    case found(A2ARemote)
    /// The server does not answer, or says that it is out of order.
    case down(String)
    case refused(String)
  }

  private let address: WebAddress
  private let source: OutboundRules.Source
  private let rules: OutboundRules
  private var places: ArraySlice<WebAddress>
  /// The defect of the first card that cannot be used.
  private var refusal: String?
  /// A description of the first answer that was no card.
  private var remark: String?

  init(_ address: WebAddress, from source: OutboundRules.Source, _ rules: OutboundRules) {
    self.address = address
    self.source = source
    self.rules = rules
    var base = String(address.target.prefix { $0 != "?" })
    if base.hasSuffix(".json") {
      places = [address]
      return
    }
    while base.hasSuffix("/") { base.removeLast() }
    let bases = base.isEmpty ? [""] : [base, ""]
    places = A2ACard.paths.dropLast().flatMap { path in bases.map { address.at($0 + path) } }[...]
  }

  /// The request for the next place. There is one until `receive` has returned an outcome.
  var request: WebRequest {
    WebRequest(
      "GET", places[places.startIndex],
      headers: [("accept", "application/json"), ("a2a-version", "1.0")],
      timeout: .seconds(Limits.anycastDialSeconds), answerBytes: Limits.anycastCardBytes)
  }

  /// Takes the answer to `request`; nil: the search goes on.
  mutating func receive(_ result: Result<OutboundClient.Reply, WebFault>) -> Outcome? {
    let name = "the agent's card at \(places.removeFirst())"
    switch result {
    case .failure(let fault):
      guard fault.isPermanent else { return .down(refusal ?? "\(name) is not reached: \(fault)") }
      refusal = refusal ?? "\(name) is not read: \(fault)"
    case .success(let reply):
      switch reply.answer.status {
      case 200..<300: if let outcome = read(reply, name) { return outcome }
      // How servers say that they have nothing to GET there.
      case 400, 404, 405, 410, 501: break
      case let status where A2ARemote.isOutage(status):
        return .down(refusal ?? "\(name) is not reached: HTTP status \(status)")
      case let status:
        refusal = refusal ?? "\(name) is not read: \(A2ARemote.describe(status))"
      }
    }
    guard places.isEmpty else { return nil }
    if let refusal { return .refused(refusal) }
    var remote = A2ARemote(address: address, form: .earlier, source: source)
    remote.remark = remark ?? "\(address.origin) has no agent's card, so the URL itself was called"
    return .found(remote)
  }

  private mutating func read(_ reply: OutboundClient.Reply, _ name: String) -> Outcome? {
    var body = reply.answer.body
    if body.starts(with: [0xef, 0xbb, 0xbf]) { body.removeFirst(3) }
    // Many servers answer every GET with a page or a greeting.
    let greeting = "\(name) is no card but another document, so the URL itself was called"
    do throws(JsonSyntaxError) {
      let card = try JsonReader.read(body, within: JsonValue.a2aBounds).camelCased
      let members = ["name", "url", "supportedInterfaces", "skills", "capabilities"]
      guard members.contains(where: { card[$0] != nil }) else {
        remark = remark ?? greeting
        return nil
      }
      return choose(card, from: reply.address, name)
    } catch {
      let isJson = reply.answer.header("content-type")?.contains("json") == true && !body.isEmpty
      if isJson || body.first(where: { $0 > 0x20 }) == UInt8(ascii: "{") {
        refusal = refusal ?? "\(name) is invalid JSON: \("\(error)".prefix(200))"
      } else {
        remark = remark ?? greeting
      }
      return nil
    }
  }

  // MARK: interfaces

  private struct Interface {
    var binding: String
    var url: String
    var version: String
    var tenant = ""

    var isCurrent: Bool { version == "1" || version.hasPrefix("1.") }
  }

  /// In the order in which they are preferred: the card's own, but 1.0 before 0.3, and gRPC last, since it has no large integers.
  private static func interfaces(of card: JsonValue) -> [Interface] {
    var all = (card["supportedInterfaces"]?.items ?? []).map { item in
      Interface(
        binding: item["protocolBinding"]?.text ?? "", url: item["url"]?.text ?? "",
        version: item["protocolVersion"]?.text ?? "", tenant: item["tenant"]?.text ?? "")
    }
    if all.isEmpty, let url = card["url"]?.text {
      let binding = card["preferredTransport"]?.text ?? "JSONRPC"
      all = [Interface(binding: binding, url: url, version: "0.3")]
      for item in card["additionalInterfaces"]?.items ?? [] {
        let binding = item["transport"]?.text ?? ""
        all.append(Interface(binding: binding, url: item["url"]?.text ?? "", version: "0.3"))
      }
    }
    all = all.filter(\.isCurrent) + all.filter { !$0.isCurrent }
    return all.filter { $0.binding != "GRPC" } + all.filter { $0.binding == "GRPC" }
  }

  /// `place`: where the card was read.
  private func choose(_ card: JsonValue, from place: WebAddress, _ name: String) -> Outcome {
    var reasons: [String] = []
    for interface in Self.interfaces(of: card) {
      func reject(_ why: String) { reasons.append("\(interface.url.prefix(200)): \(why)") }
      guard let binding = A2ARemote.Binding(rawValue: interface.binding.uppercased()) else {
        reject("the binding \"\(interface.binding.prefix(40))\" is not supported")
        continue
      }
      guard interface.isCurrent || interface.version.hasPrefix("0.3") else {
        reject("the version \"\(interface.version.prefix(40))\" is not supported")
        continue
      }
      guard let address = Self.address(interface.url, binding, from: place) else {
        reject("that is no valid URL")
        continue
      }
      if let why = rules.refusal(of: address, namedAt: place, from: source) {
        reject(why)
        continue
      }
      // AgentAnycast's bridge names its address, and no version that A2A has.
      let isAnycast =
        card["supportedInterfaces"] == nil && card["protocolVersion"]?.text?.first?.isNumber != true
      let earlier: A2AForm = binding != .jsonRpc ? .earlierProto : isAnycast ? .anycast : .earlier
      var remote = A2ARemote(
        address: address, binding: binding, form: interface.isCurrent ? .current : earlier,
        source: source)
      remote.tenant = interface.tenant
      remote.remark = "\(name) names \(interface.url.prefix(200))"
      return .found(remote)
    }
    let why = reasons.isEmpty ? "it has no url" : reasons.prefix(6).joined(separator: "; ")
    return .refused("\(name) names no interface that can be called: \(why)")
  }

  private static func address(
    _ url: String, _ binding: A2ARemote.Binding, from place: WebAddress
  ) -> WebAddress? {
    var found = url.isEmpty ? nil : place.resolving(url)
    if binding == .grpc {
      // gRPC's clients take HOST:PORT. Without a scheme, the server has TLS if the card's has.
      let schemes: [(prefix: String, isSecure: Bool?)] = [
        ("https://", true), ("grpcs://", true), ("http://", false), ("grpc://", false),
        ("dns:///", nil),
      ]
      let scheme = schemes.first { url.lowercased().hasPrefix($0.prefix) }
      let rest = url.dropFirst(scheme?.prefix.count ?? 0)
      let isSecure = scheme?.isSecure ?? (place.isSecure || rest.hasSuffix(":443"))
      found = WebAddress((isSecure ? "https://" : "http://") + rest)?.origin
    }
    // A server that names the address it listens on means itself.
    if let host = found?.host, ["0.0.0.0", "::", "localhost", "127.0.0.1", "::1"].contains(host) {
      found?.host = place.host
    }
    return found
  }
}
