import ClusterMessages
import Json
import NodeCore

/// Writes the answer of `GET /v1/relays` at a node's own ports.
enum RelayListJson {
  static func bytes(
    _ rows: [(relay: ClusterRelay, member: String, rtt: Int64?, slots: Int)],
    revision: String? = nil
  ) -> [UInt8] {
    let relays = rows.map { row -> JsonValue in
      let relay = row.relay
      func orNull(_ text: String) -> JsonValue { text.isEmpty ? .null : .string(text) }
      let load: JsonValue =
        relay.load.map {
          .object([
            ("sessions", .integer(Int64(clamping: $0.sessions))),
            ("channels", .integer(Int64(clamping: $0.channels))),
          ])
        } ?? .null
      let isUp = row.member == "self" || row.member == "alive" || row.member == "suspect"
      return .object([
        ("name", .string(relay.name)),
        ("node_id", orNull(relay.nodeID == 0 ? "" : NodeID(relay.nodeID).description)),
        ("region", orNull(relay.region)), ("zone", orNull(relay.zone)),
        ("grpc", orNull(relay.grpc)), ("grpc_tls", orNull(relay.grpcTls)),
        ("http", orNull(relay.http)), ("http_tls", orNull(relay.httpTls)),
        ("quic", orNull(relay.quic)), ("registry", orNull(relay.registry)),
        ("available", .bool(isUp && relay.load?.draining != true)),
        ("rtt_ms", row.rtt.map { .integer($0 / 1_000_000) } ?? .null),
        ("slots", .integer(Int64(row.slots))), ("load", load),
        ("version", .string(relay.version)),
      ])
    }
    var members: [JsonMember] = [("relays", .array(relays))]
    if let revision { members.append(("revision", .string(revision))) }
    return JsonValue.object(members).bytes
  }
}
