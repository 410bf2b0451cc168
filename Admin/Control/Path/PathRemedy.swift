/// A change at one place of a proxy's configuration. Words in capitals stand for the operator's own values.
struct PathRemedy: Sendable, Equatable {
  var proxy: ProxyKind
  var place: String
  var set: [String]
  var remove: [String]

  private init(_ proxy: ProxyKind, _ place: String, _ set: String..., remove: [String] = []) {
    self.proxy = proxy
    self.place = place
    self.set = set
    self.remove = remove
  }

  /// Returns the changes that mend a problem of a gRPC listener or, with `isApi`, of the HTTP API's.
  static func all(for problem: PathProblem, isSecure: Bool, isApi: Bool) -> [PathRemedy] {
    switch problem {
    case .idleCut: timeLimits
    case .noHttp2: isSecure ? http2WithTls : http2WithoutTls
    case .noHttp2ToNode, .noGrpc: http2ToNode
    case .buffering, .headersHeld: streaming(isSecure: isSecure)
    case .certificateName, .certificateExpired, .certificateUntrusted: certificate
    case .noWebSocket: upgrades
    case .noTls13: tls13
    case .bodyLimit:
      [Self(.nginx, "server", "client_max_body_size \(isApi ? "2m" : "0");"), envoyBuffer]
    default: []
    }
  }

  private static let envoyBuffer = Self(
    .envoy, "http_filters", remove: ["envoy.filters.http.buffer"])
  private static let azureGateway = Self(
    .azure, "Application Gateway speaks only HTTP/1.1 to backends; use a Load Balancer rule",
    "Protocol = Tcp")
  private static let haproxyTls = Self(
    .haproxy, "frontend", "bind LISTEN ssl crt PEM alpn h2,http/1.1")

  private static let timeLimits = [
    Self(
      .nginx, "server", "grpc_read_timeout 7d;", "grpc_send_timeout 7d;", "client_body_timeout 7d;"),
    Self(.nginx, "stream server", "proxy_timeout 7d;"),
    Self(.haproxy, "frontend", "timeout client 7d"),
    Self(.haproxy, "backend", "timeout server 7d", "timeout tunnel 7d"),
    Self(.envoy, "route", "timeout: 0s", "idle_timeout: 0s", remove: ["max_stream_duration"]),
    Self(.aws, "Application Load Balancer attribute", "idle_timeout.timeout_seconds = 4000"),
    Self(.aws, "Network Load Balancer, TCP listener attribute", "tcp.idle_timeout.seconds = 6000"),
    Self(.google, "backend service", "gcloud compute backend-services update NAME --timeout=86400"),
    Self(.azure, "Load Balancer rule", "IdleTimeoutInMinutes = 30"),
  ]

  private static let http2WithTls = [
    Self(.nginx, "server", "listen LISTEN ssl http2;"),
    Self(.nginx, "stream server", "ssl_alpn h2;"),
    haproxyTls,
    Self(.envoy, "listener's common_tls_context", "alpn_protocols: [h2, http/1.1]"),
    Self(.aws, "Application Load Balancer attribute", "routing.http2.enabled = true"),
    Self(.aws, "Network Load Balancer, TLS listener", "AlpnPolicy = HTTP2Preferred"),
    azureGateway,
  ]

  private static let http2WithoutTls = [
    Self(.nginx, "server", "listen LISTEN http2;"),
    Self(.haproxy, "frontend", "bind LISTEN proto h2"),
    Self(.envoy, "http_connection_manager", "codec_type: AUTO"),
    Self(.aws, "use a Network Load Balancer listener", "Protocol = TCP"),
    azureGateway,
  ]

  private static let http2ToNode = [
    Self(.nginx, "location", "grpc_pass grpc://NODE;", remove: ["proxy_pass"]),
    Self(.haproxy, "backend", "server NAME NODE proto h2"),
    Self(
      .envoy, "cluster", "typed_extension_protocol_options:",
      "  envoy.extensions.upstreams.http.v3.HttpProtocolOptions:",
      "    \"@type\": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
      "    explicit_http_config: {http2_protocol_options: {}}"),
    Self(.aws, "a new target group", "ProtocolVersion = GRPC"),
    Self(
      .google, "backend service (HTTP2 for a node with TLS)",
      "gcloud compute backend-services update NAME --protocol=H2C"),
    azureGateway,
  ]

  private static let upgrades: [PathRemedy] = [
    Self(
      .nginx, "location with proxy_pass", "proxy_http_version 1.1;",
      "proxy_set_header Upgrade $http_upgrade;",
      "proxy_set_header Connection upgrade;"),
    Self(.envoy, "http_connection_manager", "upgrade_configs: [{upgrade_type: websocket}]"),
  ]

  private static func streaming(isSecure: Bool) -> [PathRemedy] {
    var stream = Self(
      .nginx, "stream server, in place of the http server",
      isSecure ? "listen LISTEN ssl;" : "listen LISTEN;", "proxy_pass NODE;", "proxy_timeout 7d;")
    if isSecure {
      stream.set += [
        "ssl_certificate PEM;", "ssl_certificate_key KEY;", "ssl_protocols TLSv1.2 TLSv1.3;",
        "ssl_alpn h2;",
      ]
    }
    let waits = ["http-request wait-for-body", "http-response wait-for-body"]
    return [
      stream, Self(.haproxy, "frontend", "no option http-buffer-request", remove: waits),
      Self(.haproxy, "backend", "no option http-buffer-request", remove: waits), envoyBuffer,
    ]
  }

  private static let certificate = [
    Self(.nginx, "server", "ssl_certificate PEM;", "ssl_certificate_key KEY;"),
    haproxyTls,
    Self(
      .envoy, "listener's tls_certificates", "certificate_chain: {filename: PEM}",
      "private_key: {filename: KEY}"),
    Self(
      .aws, "listener",
      "aws elbv2 modify-listener --listener-arn ARN --certificates CertificateArn=CERTIFICATE"),
    Self(
      .google, "target proxy",
      "gcloud compute target-https-proxies update NAME --ssl-certificates=CERTIFICATE"),
  ]

  private static let tls13 = [
    Self(.nginx, "server", "ssl_protocols TLSv1.2 TLSv1.3;"),
    Self(.haproxy, "global", "ssl-default-bind-options ssl-min-ver TLSv1.2 ssl-max-ver TLSv1.3"),
    Self(.envoy, "listener's tls_params", "tls_maximum_protocol_version: TLSv1_3"),
    Self(.aws, "listener", "SslPolicy = ELBSecurityPolicy-TLS13-1-2-2021-06"),
  ]
}
