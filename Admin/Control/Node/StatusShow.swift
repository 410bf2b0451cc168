internal import AdminMessages
internal import Base
internal import Checks
internal import Json
internal import Report
internal import Settings

/// How the node is, one verdict, and what to type next. Ends with 1 when the node is not ready.
enum StatusShow: Command {
  static let form = CommandForm(
    "status", "Show a node's state and what to do next.",
    examples: ["posthouse status", "posthouse status --context eu -o json"])

  static func run(_ call: Call) throws(Fault) {
    let link = try call.link()
    let s: AdminNodeStatus = try link.call(
      AdminService.getStatus, AdminGetStatusRequest(), timeout: try call.timeout())
    let verdict =
      link.isOffline
      ? stopped(s) : verdict(s, hasTenants: s.tenants > 0 || hasTenantsElsewhere(call, link))
    call.renderer.show(
      .record(
        fields(s), json(s, verdict), name: s.nodeName,
        notes: [
          Note(verdict.text, verdict.good ? .good : .bad),
          Note(
            "Next: "
              + (verdict.next.hasPrefix("posthouse ") ? call.again(verdict.next) : verdict.next)),
        ]))
    if !verdict.good { call.outcome = link.isOffline ? .unreachable : .failed }
  }

  struct Verdict: Equatable {
    var good: Bool
    var text: String
    var next: String
  }

  /// The database opens, and nobody serves it.
  private static func stopped(_ s: AdminNodeStatus) -> Verdict {
    Verdict(
      good: false, text: "Stopped: no node runs on this directory; its database opens.",
      next: StatusAdvice.here.start(s))
  }

  /// On other nodes of a cluster; a node that cannot be asked may have some.
  private static func hasTenantsElsewhere(_ call: Call, _ link: any AdminLink) -> Bool {
    do throws(Fault) {
      let page: AdminListTenantsResponse = try link.call(
        AdminService.listTenants, AdminListTenantsRequest(limit: 1), timeout: try call.timeout())
      return !page.tenants.isEmpty
    } catch {
      return true
    }
  }

  static func verdict(
    _ s: AdminNodeStatus, hasTenants: Bool, _ advice: StatusAdvice = .here
  ) -> Verdict {
    if s.draining {
      return Verdict(
        good: false, text: "Draining: the node accepts no new streams and will stop.",
        next: "posthouse status")
    }
    if !s.ready {
      return Verdict(
        good: false, text: "Not ready: \(Shown.list(s.notReadyReasons)).",
        next: advice.cure(s))
    }
    let serving = "Ready: \(s.sessions) streams on \(s.channelsActive) active channels."
    if !hasTenants, s.auth == "required" {
      return Verdict(
        good: true, text: "\(serving) There is no tenant yet.", next: "posthouse tenant create NAME"
      )
    }
    if s.auth == "open" {
      return Verdict(
        good: true,
        text: "\(serving) Streams need no token: the node runs with auth = open, for development.",
        next: "posthouse channel ls")
    }
    return Verdict(good: true, text: serving, next: "posthouse channel ls")
  }

  private static func fields(_ s: AdminNodeStatus) -> [Field] {
    [
      Field("Node", s.nodeName), Field("Version", s.build),
      Field("Since", "\(Shown.time(s.startedUnixNs)) (\(uptime(s.startedUnixNs)))"),
      Field("Agents' URLs", Shown.list(s.edgeUrls), wide: s.edgeUrls.isEmpty),
      Field("gRPC", Shown.orDash(s.grpcAddress)), Field("HTTP", Shown.orDash(s.httpAddress)),
      Field("Auth", s.auth), Field("Streams", "\(s.sessions)"),
      Field("Channels", "\(s.channelsActive) active"), Field("Tenants", "\(s.tenants)"),
      Field("Messages", "\(s.messagesPublished) published, \(s.messagesDelivered) delivered"),
      Field(
        "Disk", "\(Shown.size(s.diskUsedBytes)) used, \(Shown.size(s.diskFreeBytes)) free"),
      Field("Data", s.dataDirectory), Field("Loops", "\(s.loops)", wide: true),
      Field("Format", "\(s.formatVersion)", wide: true),
    ]
  }

  private static func uptime(_ started: Int64) -> String {
    let seconds = max(0, (Timestamp.now().nanoseconds - started) / 1_000_000_000)
    if seconds < 120 { return "\(seconds)s" }
    if seconds < 7_200 { return "\(seconds / 60)m" }
    if seconds < 172_800 { return "\(seconds / 3_600)h" }
    return "\(seconds / 86_400)d"
  }

  private static func json(_ s: AdminNodeStatus, _ verdict: Verdict) -> JsonValue {
    .object([
      JsonMember("node", .string(s.nodeName)), JsonMember("version", .string(s.version)),
      JsonMember("started", Shown.timeJson(s.startedUnixNs)),
      JsonMember("ready", .bool(s.ready)),
      JsonMember("not_ready_reasons", .strings(s.notReadyReasons)),
      JsonMember("advice", .string(s.advice)),
      JsonMember("draining", .bool(s.draining)), JsonMember("auth", .string(s.auth)),
      JsonMember("grpc", .string(s.grpcAddress)), JsonMember("http", .string(s.httpAddress)),
      JsonMember("sessions", .unsigned(s.sessions)),
      JsonMember("channels_active", .unsigned(s.channelsActive)),
      JsonMember("tenants", .unsigned(s.tenants)),
      JsonMember("messages_published", .unsigned(s.messagesPublished)),
      JsonMember("messages_delivered", .unsigned(s.messagesDelivered)),
      JsonMember("disk_used_bytes", .unsigned(s.diskUsedBytes)),
      JsonMember("disk_free_bytes", .unsigned(s.diskFreeBytes)),
      JsonMember("data", .string(s.dataDirectory)), JsonMember("loops", .unsigned(UInt64(s.loops))),
      JsonMember("commit", .string(s.commit)),
      JsonMember("format_version", .unsigned(UInt64(s.formatVersion))),
      JsonMember("verdict", .string(verdict.text)), JsonMember("next", .string(verdict.next)),
    ])
  }
}
