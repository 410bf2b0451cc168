import AdminMessages
import Base
import Codec
internal import Json
import Settings

enum MetadataShow: Command {
  static let form = CommandForm(
    "metadata show", "Show where the metadata is stored, and etcd's members.",
    examples: ["posthouse metadata show"])

  static func run(_ call: Call) throws(Fault) {
    let list = try NodeView.list(call)
    let host = list.nodes.first(where: \.hostsMetadata)?.name ?? ""
    show(list.metadata ?? AdminMetadataStatus(store: "embedded", coordinator: host), call)
  }

  static func show(_ status: AdminMetadataStatus, _ call: Call, notes: [Note] = []) {
    func orNull(_ text: String) -> JsonValue { text.isEmpty ? .null : .string(text) }
    let members = status.members.map { "\($0.node) (\($0.state))" }.joined(separator: ", ")
    let rows = status.members.map { member -> JsonValue in
      .object([
        JsonMember("node", .string(member.node)), JsonMember("state", .string(member.state)),
      ])
    }
    let versions = status.programs.map { "\($0.node) (\(Shown.orDash($0.version)))" }
    let programs = status.programs.map { program -> JsonValue in
      .object([
        JsonMember("node", .string(program.node)), JsonMember("version", orNull(program.version)),
        JsonMember("bundled_version", orNull(program.bundledVersion)),
      ])
    }
    call.renderer.show(
      .record(
        [
          Field("Store", status.store), Field("Coordinator", Shown.orDash(status.coordinator)),
          Field("Members", Shown.orDash(members)),
        ] + (versions.isEmpty ? [] : [Field("Versions", versions.joined(separator: ", "))]),
        .object([
          JsonMember("store", .string(status.store)),
          JsonMember("coordinator", orNull(status.coordinator)),
          JsonMember("generation", .unsigned(status.generation)),
          JsonMember("members", .array(rows)), JsonMember("trouble", orNull(status.trouble)),
          JsonMember("bundled", .bool(status.bundled)), JsonMember("programs", .array(programs)),
          JsonMember("alarms", .array(status.alarms.map { .string($0) })),
        ]), name: status.store,
        notes: (status.trouble.isEmpty ? [] : [Note("\(status.trouble).", .bad)])
          + status.alarms.map { Note("etcd has the alarm \($0) and refuses writes.", .bad) } + notes
      ))
  }
}

enum MetadataMove: Command {
  static let form = CommandForm(
    "metadata move",
    "Move the metadata to etcd while the cluster serves. The setting cluster.metadata names the etcd. "
      + "Nothing changes unless every node answers and has the same setting. You cannot move back to the embedded "
      + "store.",
    examples: ["posthouse metadata move"])

  static func run(_ call: Call) throws(Fault) {
    let status: AdminMetadataStatus = try call.link().call(
      AdminService.moveMetadata, AdminMoveMetadataRequest(), timeout: try call.timeout())
    MetadataShow.show(
      status, call, notes: [Note("The metadata is in etcd.", .good), Note("Next: posthouse check")])
  }
}

enum MetadataRecover: Command {
  static let form = CommandForm(
    "metadata recover",
    "Replace an etcd that is permanently lost. The new one starts from the nodes' newest map. "
      + "The ring's history and any staged change are lost. The command is refused while any node reports that etcd "
      + "works. The missing nodes must be off, or the cluster splits in two.",
    options: [Call.yes],
    examples: ["posthouse metadata recover"])

  static func run(_ call: Call) throws(Fault) {
    try call.confirm(
      question: "This gives up the present etcd. If nodes that do not answer still run elsewhere, "
        + "the cluster splits in two", name: try NodeView.list(call).cluster)
    let status: AdminMetadataStatus = try call.link().call(
      AdminService.moveMetadata, AdminMoveMetadataRequest(recover: true),
      timeout: try call.timeout())
    MetadataShow.show(
      status, call,
      notes: [
        Note("Recovered, without the ring's history and staged changes.", .good),
        Note("Next, for each lost node: posthouse node forget NODE --allow-loss"),
      ])
  }
}
