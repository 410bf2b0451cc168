internal import Base
internal import ChannelMessages
internal import Codec
internal import Grpc
internal import GrpcMessages
internal import Http
internal import Json
internal import Tls

/// Runs the probes of a plan and records their outcomes. No probe stores a message or makes a channel.
struct PathProber {
  let plan: PathPlan
  let client: ProbeClient
  let progress: (String) -> Void

  /// A path that the HTTP API refuses in its own words, without asking for a credential.
  private static let unknownPath = "/v1/path-probe"
  private static let json = ("content-type", "application/json")

  func observe() -> [PathObservations] {
    var token: String?
    if case .token(let given) = plan.credential { token = given }
    guard let address = plan.api else { return [observe(plan.address, as: .either, token: token)] }
    var api = observe(address, as: .api, token: nil)
    token = token ?? exchangeKey(&api)
    return [observe(plan.address, as: .grpc, token: token), api]
  }

  /// Returns a token for the plan's API key, if the HTTP API answers at the address.
  private func exchangeKey(_ seen: inout PathObservations) -> String? {
    guard case .apiKey(let key) = plan.credential, let page = seen.page, page.isFromApi else {
      return nil
    }
    let address = seen.address.api("/v1/tokens")
    let fields = [("authorization", "Bearer \(key)")]
    var reply =
      page.isHttp2
      ? client.postOverHttp2(address, fields: fields)
      : client.fetch("POST", address, fields: fields)
    let token = JsonValue(parsing: reply.body)?["token"]?.text
    reply.body = []
    seen.tokenExchange = reply
    seen.hasToken = token != nil
    return token
  }

  private func observe(
    _ address: WebAddress, as role: PathObservations.Role, token: String?
  ) -> PathObservations {
    progress("\(address.origin): connecting")
    var seen = PathObservations(
      address: address, role: role, contact: contact(address), hasToken: token != nil)
    switch seen.contact {
    case .plain: break
    case .secure(let tls) where tls.objections.isEmpty: break
    default: return seen
    }
    if role != .api { seen.call = healthCall(address) }
    if seen.call?.isGrpcSuccess == true {
      if role == .either { seen.page = client.getOverHttp2(address.api(Self.unknownPath)) }
      if seen.isCombined {
        seen.queue = client.call(address, QueueService.attach, QueueRequest().framed())
      }
      let token = token ?? exchangeKey(&seen)
      observeGrpc(&seen, token: token)
    } else {
      observeHttp(&seen)
    }
    if seen.page?.isFromApi == true {
      // The request fills several WebSocket messages of the largest size.
      seen.webSocket = client.callOverWebSocket(
        address, HealthService.check, healthRequest(bytes: 128 << 10))
    }
    return seen
  }

  /// Asks for the proxy's own error page, by which a proxy without a `server` header is known.
  func errorPage(_ address: WebAddress) -> PathReply {
    client.fetch("GET", address, fields: [("content-length", "none")])
  }

  /// Calls Health/Check with a message of `bytes` bytes: 0, or at least 8.
  func healthCall(_ address: WebAddress, bytes: Int = 0) -> PathReply {
    client.call(address, HealthService.check, framed(healthRequest(bytes: bytes)))
  }

  private func healthRequest(bytes: Int) -> [UInt8] {
    var message: [UInt8] = []
    if bytes > 0 {
      // The padding is the unknown field 15, with its length as a varint of four bytes.
      let length = bytes - 5
      let low: [UInt8] = [0, 7, 14].map { (shift: Int) in UInt8(length >> shift & 0x7f) | 0x80 }
      message = [0x7a] + low + [UInt8(length >> 21)]
      message += [UInt8](repeating: 0, count: length)
    }
    return message
  }

  private func contact(_ address: WebAddress) -> PathObservations.Contact {
    let contact = client.contact(address)
    guard address.isSecure, case .unreachable(let reason, let cause) = contact else {
      return contact
    }
    let plain = address.withOtherScheme
    guard client.contact(plain) == .plain else { return contact }
    // An alert proves TLS, although nginx also answers clear text on such a port.
    let isAlert = [.tlsAlert, .certificateRefused, .noSharedProtocol].contains(cause)
    if !isAlert, healthCall(plain).isHttp2 || client.fetch("GET", plain).status != nil {
      return .otherScheme
    }
    return .handshakeFailed(reason)
  }

  private func observeGrpc(_ seen: inout PathObservations, token: String?) {
    let address = seen.address
    seen.sizes = sizes(upTo: Limits.messageBytes, passing: \.isGrpcSuccess) {
      healthCall(address, bytes: $0)
    }
    // nginx counts a whole stream as one body; an announced length shows that limit without the traffic.
    let long = client.open(address, HealthService.watch, fields: [("content-length", "\(1 << 40)")])
    long.send(HealthCheckRequest().framed())
    observeStreams(&seen, token: token)
    seen.longStream = long.close()
  }

  private func observeHttp(_ seen: inout PathObservations) {
    let address = seen.address.api(Self.unknownPath)
    let isHttp2 = seen.call?.isHttp2 == true
    if seen.role != .api {
      let method = address.at(HealthService.check.path)
      seen.route = isHttp2 ? client.getOverHttp2(method) : client.fetch("GET", method)
    }
    if seen.role != .grpc { seen.page = client.fetch("GET", address) }
    if seen.page?.isFromApi == true {
      seen.sizes = sizes(upTo: Limits.httpBodyBytes, passing: \.isFromApi) {
        client.fetch("POST", address, fields: [Self.json], body: Array(repeating: 0x20, count: $0))
      }
    } else if !address.isSecure, !isHttp2, case .secure = client.contact(address.withOtherScheme) {
      seen.contact = .otherScheme
    }
  }

  /// Sends requests of 4 KiB, 16 KiB and so on, until one fails or has `most` bytes.
  private func sizes(
    upTo most: Int, passing passes: (PathReply) -> Bool, _ send: (Int) -> PathReply
  ) -> PathObservations.Sizes {
    var sizes = PathObservations.Sizes()
    while sizes.passedBytes < most, sizes.failure == nil {
      let bytes = min(most, max(4 << 10, sizes.passedBytes * 4))
      progress("sending \(Shown.size(UInt64(bytes)))")
      let reply = send(bytes)
      if passes(reply) { sizes.passedBytes = bytes } else { sizes.failure = (bytes, reply) }
    }
    return sizes
  }
}
