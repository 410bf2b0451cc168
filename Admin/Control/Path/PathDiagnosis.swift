internal import Base
internal import BaseCrypto
internal import Http
internal import Tls

/// Turns the observations at one address into a result for each probe and into named findings. Pure.
struct PathDiagnosis: Sendable {
  enum Result: String, Sendable { case ok, skipped, warning, bad }

  struct Line: Sendable {
    var probe: String
    var result: Result
    var text: String
  }

  struct Finding: Sendable {
    var problem: PathProblem
    var text: String
    var remedies: [PathRemedy]
    /// The silence after which a stream was cut.
    var after: Interval?
    /// A warning leaves the exit code at 0.
    var isWarning: Bool
  }

  let seen: PathObservations
  let proxies: [ProxyKind]
  private(set) var lines: [Line] = []
  /// At most one finding for each problem.
  private(set) var findings: [Finding] = []

  init(_ seen: PathObservations) {
    self.seen = seen
    proxies = ProxyKind.recognised(
      in: [seen.call, seen.route, seen.page, seen.errorPage].compactMap { $0 }
        + seen.streams.map(\.reply))
    judgeContact()
    guard seen.contact != .otherScheme else { return }
    if seen.call?.isGrpcSuccess == true {
      add("grpc", .ok, "a call and its trailers pass over HTTP/2")
      judgeApiBesideGrpc()
      judgeSizes()
      for stream in seen.streams { judge(stream) }
      judgeIdle()
    } else if isApi {
      judgeApi()
    } else if let page = seen.route ?? seen.page {
      judgeFailure(seen.call ?? page, page: page)
    }
    judgeCarriers()
    judgeTrial()
  }

  /// The address leads to a node's HTTP API, and shows no sign of a route for gRPC beside that.
  var isApi: Bool {
    let routesGrpc = seen.route.map { $0.isHttp1Refusal || $0.isGatewayError || $0.status == 405 }
    return seen.page?.isFromApi == true && routesGrpc != true && !seen.isCombined
  }

  /// Knowing the proxy would narrow the remedies or show that there is one, and the address takes requests.
  var needsErrorPage: Bool {
    guard proxies.isEmpty, (seen.call ?? seen.page) != nil else { return false }
    return isApi && seen.role == .either || findings.contains { !$0.remedies.isEmpty }
  }

  var proxyName: String { proxies.count == 1 ? proxies[0].title : "a proxy" }

  mutating func add(_ probe: String, _ result: Result, _ text: String) {
    lines.append(Line(probe: probe, result: result, text: text))
  }

  mutating func find(
    _ probe: String, _ problem: PathProblem, _ text: String, after: Interval? = nil
  ) {
    // One address for everything is meant for `Agent`, which does not wait for response headers.
    let isWarning =
      problem.isWarning || isBypassed(problem) || problem == .headersHeld && seen.isCombined
    add(probe, isWarning ? .warning : .bad, text)
    guard !findings.contains(where: { $0.problem == problem }) else { return }
    let remedies = PathRemedy.all(for: problem, isSecure: seen.address.isSecure, isApi: isApi)
    findings.append(
      Finding(problem: problem, text: text, remedies: remedies, after: after, isWarning: isWarning))
  }

  private mutating func judgeContact() {
    switch seen.contact {
    case .plain: add("connect", .ok, "TCP without TLS")
    case .secure(let tls): judge(tls)
    case .unreachable(let reason, _): find("connect", .unreachable, reason)
    case .handshakeFailed(let reason): find("connect", .tlsFailed, "no handshake (\(reason))")
    case .otherScheme where seen.address.isSecure:
      find("connect", .portWithoutTls, "the port speaks clear text, not TLS")
    case .otherScheme: find("connect", .portRequiresTls, "the port speaks TLS, not clear text")
    }
  }

  private mutating func judge(_ tls: TlsInspection) {
    if tls.version == "TLSv1.2", seen.call?.isGrpcSuccess == true {
      find("connect", .noTls13, "the listener offers TLS 1.2 at most")
    } else {
      add("connect", .ok, tls.version)
    }
    let names = tls.certificate.map { $0.hosts.isEmpty ? [$0.subject] : $0.hosts } ?? []
    let hosts = PathReply.quote(Shown.list(names))
    let issuer = PathReply.quote(tls.certificate?.issuer ?? "?")
    let start = Shown.time(tls.certificate?.notBefore.nanoseconds ?? 0)
    let end = Shown.time(tls.certificate?.notAfter.nanoseconds ?? 0)
    if tls.objections.isEmpty {
      add("certificate", .ok, "for \(hosts), by \(issuer), until \(end)")
    }
    for objection in tls.objections {
      let (problem, text): (PathProblem, String) =
        switch objection {
        case .otherName: (.certificateName, "is for \(hosts), not for \(seen.address.host)")
        case .expired: (.certificateExpired, "(until \(end)) or its chain has expired")
        case .notYetValid:
          (.certificateNotYetValid, "(from \(start)) or its chain is not valid yet")
        case .untrusted(let reason):
          (.certificateUntrusted, "by \(issuer) is not trusted: \(reason)")
        }
      if findings.last?.problem != problem {
        find("certificate", problem, "the certificate \(text)")
      }
    }
  }

  private mutating func judgeApi() {
    add("http", .ok, "the HTTP API answers over HTTP/1.1")
    judgeSizes()
    if seen.role == .either { judgeMissingGrpc() }
    judgeToken()
  }

  mutating func judgeToken() {
    guard let reply = seen.tokenExchange else { return }
    if seen.hasToken { return add("token", .ok, "the API key was exchanged for a token") }
    let isRefused = reply.status == 401 || reply.status == 403
    find(
      "token", isRefused ? .credentialRefused : .nodeUnavailable,
      "the API key got no token (\(reply.summary))")
  }

  /// Explains why the first request did not reach the expected service.
  private mutating func judgeFailure(_ reply: PathReply, page: PathReply) {
    let needsGrpc = seen.role != .api
    let probe = needsGrpc ? "grpc" : "http"
    let lacksAlpn = reply.closeCause == .noSharedProtocol
    if page.isFromApi {
      find(probe, .wrongPort, "the address leads to the node's HTTP API, not to its gRPC port")
    } else if !needsGrpc, page.isHttp1Refusal || page.status == 405 || lacksAlpn {
      find(probe, .wrongPort, "the address does not lead to the HTTP API (\(page.summary))")
    } else if reply.status == nil, reply.closeCause?.concernsCertificate == true {
      find(probe, .tlsFailed, "the connection was refused (\(reply.summary))")
    } else if page.isGatewayError || reply.grpcStatus == .unavailable {
      let evidence = reply.status == nil ? page : reply
      find(probe, .noNode, "\(proxyName) reaches no node (\(evidence.summary))")
    } else if needsGrpc, !reply.isHttp2, lacksAlpn || page.status != nil {
      find(probe, .noHttp2, "\(proxyName) does not offer HTTP/2 to clients")
      // A TCP proxy passes our own HTTP/1.1 on, so the node's refusal counts only behind an HTTP proxy.
      if page.isHttp1Refusal, !proxies.isEmpty { findHttp1ToNode() }
    } else if page.isHttp1Refusal {
      findHttp1ToNode()
    } else if reply.status == nil {
      find(probe, .noNode, "the port accepts connections, but no node answers (\(reply.summary))")
    } else {
      find(probe, .notRouted, "the answer is not a node's (\(reply.summary))")
    }
  }

  private mutating func findHttp1ToNode() {
    find("grpc", .noHttp2ToNode, "\(proxyName) speaks HTTP/1 to the node's gRPC port")
  }

  private mutating func judgeSizes() {
    guard let sizes = seen.sizes else { return }
    let passed = Shown.size(UInt64(sizes.passedBytes))
    if let (bytes, reply) = sizes.failure {
      let isSlow = reply.ending == nil && (reply.status == nil || reply.isGrpc)
      find(
        "size", isSlow ? .slowUpload : .bodyLimit,
        "a request of \(passed) passes, one of \(Shown.size(UInt64(bytes))) does not (\(reply.summary))"
      )
    } else if seen.longStream?.status == 413 {
      find(
        "size", .bodyLimit,
        "a message of \(passed) passes, but \(proxyName) limits the total bytes of a stream")
    } else {
      add("size", .ok, "a request of \(passed) passes, the node's own limit")
    }
  }
}
