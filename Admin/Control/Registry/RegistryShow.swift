internal import AdminMessages
internal import Base
internal import Settings

enum RegistryShow: Command {
  static let form = CommandForm(
    "registry show", "Show an agent's skills, relay and expiry.",
    arguments: [CommandArgument("PEER-ID")],
    examples: ["posthouse registry show 12D3KooWA4Xop1JaT3MHxwYMkCepYsv4iPVopMXwCz5iHYdBfeSB"])

  static func run(_ call: Call) throws(Fault) {
    let found: AdminRegistration = try call.link().call(
      AdminService.getRegistration, AdminGetRegistrationRequest(peerID: call.word(0)),
      timeout: try call.timeout())
    call.renderer.show(
      .record(RegistryView.fields(found), RegistryView.json(found), name: found.peerID))
  }
}
