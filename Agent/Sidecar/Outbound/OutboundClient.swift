internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import Report
internal import Tls

/// Calls other agents' servers within the `OutboundRules`: it checks each address, adds credentials and follows redirects. Lives
/// on the daemon's loop.
final class OutboundClient: @unchecked Sendable {
  /// An answer, and the address that has given it.
  struct Reply {
    var answer: WebAnswer
    var address: WebAddress
  }
  typealias Done = (Result<Reply, WebFault>) -> Void

  /// Redirects of one call; more fail it.
  private static let redirects = 5

  let rules: OutboundRules
  private let web: WebClient
  private let proxies: ProxyRules
  private let loop: EventLoop
  private var grpcTls: TlsClientContext?

  init(_ rules: OutboundRules, _ web: WebClient, proxies: ProxyRules, on loop: EventLoop) {
    self.rules = rules
    self.web = web
    self.proxies = proxies
    self.loop = loop
  }

  /// Calls `done` once, on the loop. With `isGrpc` the request's target is the method and its body the message; the answer has
  /// the message, and the fields `grpc-status` and `grpc-message`. `follows`: false makes a redirect the answer.
  func call(
    _ request: WebRequest, from source: OutboundRules.Source, isGrpc: Bool = false,
    follows: Bool = true, _ done: @escaping Done
  ) {
    if follows, !isGrpc { return follow(request, source, hops: 0, done) }
    exchange(request, source, isGrpc: isGrpc) { result in
      done(result.map { Reply(answer: $0, address: request.address) })
    }
  }

  private func follow(
    _ request: WebRequest, _ source: OutboundRules.Source, hops: Int,
    _ done: @escaping Done
  ) {
    let address = request.address
    exchange(request, source, isGrpc: false) { [self] result in
      guard case .success(let answer) = result, [301, 302, 303, 307, 308].contains(answer.status)
      else { return done(result.map { Reply(answer: $0, address: address) }) }
      let location = answer.header("location") ?? ""
      func refuse(_ why: String) {
        let text = "\(address) redirects to \(location.prefix(200)): \(why)"
        done(.failure(WebFault(text, isPermanent: true)))
      }
      guard !location.isEmpty, let next = address.resolving(location) else {
        return refuse("that is no http:// or https:// URL")
      }
      if hops == Self.redirects { return refuse("more than \(Self.redirects) redirects") }
      if address.isSecure, !next.isSecure { return refuse("that would leave TLS") }
      if request.method != "GET", answer.status < 307 {
        return refuse("status \(answer.status) does not ask to repeat a \(request.method)")
      }
      if let why = rules.refusal(of: next, namedAt: address, from: source) { return refuse(why) }
      var again = request
      again.address = next
      follow(again, source, hops: hops + 1, done)
    }
  }

  /// One request. Credentials are added here, so that none follows a redirect to another origin.
  private func exchange(
    _ plain: WebRequest, _ source: OutboundRules.Source, isGrpc: Bool,
    _ done: @escaping (Result<WebAnswer, WebFault>) -> Void
  ) {
    var request = plain
    let address = request.address
    func fail(_ fault: WebFault) {
      loop.schedule(after: .milliseconds(0)) { done(.failure(fault)) }
    }
    if let why = rules.refusal(of: address, from: source) {
      return fail(WebFault(why, isPermanent: true))
    }
    if let file = rules.credentials[address.origin] {
      // Read for each call: a token can be replaced while the daemon runs.
      guard let field = OutboundRules.credential(in: file) else {
        return fail(WebFault("the credential for \(address.origin) cannot be read from its file"))
      }
      request.headers.append((field.name, field.value))
    }
    guard let filter = rules.filter(for: address, from: source) else {
      return send(request, isGrpc: isGrpc, done)
    }
    // The filter judges the addresses that are really dialled; a name may lead elsewhere at each lookup. This lookup is for the
    // refusal's reason, and for a proxy, which dials by name.
    request.addressFilter = filter
    let isProxied = (try? proxies.proxy(for: address.endpoint, isSecure: address.isSecure)) != nil
    NameLookup.find(address.host, on: loop) { [self, request] found in
      if case .success(let all) = found,
        isProxied ? !all.allSatisfy(filter) : !all.contains(where: filter)
      {
        return done(.failure(WebFault(OutboundRules.privateRefusal(address), isPermanent: true)))
      }
      send(request, isGrpc: isGrpc, done)
    }
  }

  private func send(
    _ request: WebRequest, isGrpc: Bool, _ done: @escaping (Result<WebAnswer, WebFault>) -> Void
  ) {
    if isGrpc {
      do throws(WebFault) {
        GrpcExchange(try grpcClient(for: request), done).begin(request)
      } catch {
        loop.schedule(after: .milliseconds(0)) { done(.failure(error)) }
      }
      return
    }
    // Only the loop that gives it calls it.
    nonisolated(unsafe) let done = done
    web.call(request) { [loop] result in loop.post { unsafe done(result) } }
  }

  private func grpcClient(for request: WebRequest) throws(WebFault) -> GrpcClient {
    let address = request.address
    do {
      var tls: (@Sendable (String) -> Wire?)?
      if address.isSecure {
        let context = try grpcTls ?? TlsClientContext(protocols: [.h2])
        grpcTls = context
        tls = { context.makeWire(serverName: $0) }
      }
      let proxy = try proxies.proxy(for: address.endpoint, isSecure: address.isSecure)
      let client = GrpcClient(loop: loop, endpoint: address.endpoint, tls: tls, proxy: proxy)
      client.addressFilter = request.addressFilter
      return client
    } catch {
      throw WebFault("\(error)")
    }
  }
}

/// One unary gRPC call on a connection of its own.
private final class GrpcExchange: GrpcClientHandler {
  private let client: GrpcClient
  private let done: (Result<WebAnswer, WebFault>) -> Void
  private var answer = WebAnswer(status: 200)

  init(_ client: GrpcClient, _ done: @escaping (Result<WebAnswer, WebFault>) -> Void) {
    self.client = client
    self.done = done
  }

  func begin(_ request: WebRequest) {
    client.ask(
      request.address.target, framed(request.body), metadata: request.headers,
      timeout: request.timeout, limits: GrpcLimits(messageBytes: request.answerBytes), self)
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    answer.body = unsafe [UInt8](bytes)
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    client.loop.schedule(after: .milliseconds(0)) { [client] in client.close() }
    // Without the field, this side has made the status up.
    guard
      call.trailers["grpc-status"] != nil || [.unauthenticated, .permissionDenied].contains(status)
    else {
      var fault = WebFault(message, isPermanent: status == .resourceExhausted)
      fault.wasSent = client.hasConnected && !call.isUntouched
      return done(.failure(fault))
    }
    answer.headers = [("grpc-status", "\(status.rawValue)"), ("grpc-message", message)]
    done(.success(answer))
  }
}
