internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// Ends the warning that a restore or another loss may have undone revocations.
enum AdminConfirm: Command {
  static let form = CommandForm(
    "admin confirm",
    "Confirm that you have repeated lost revocations. This clears the warning with which `check` asks for them.",
    options: [Call.yes],
    examples: ["posthouse admin confirm"])

  static func run(_ call: Call) throws(Fault) {
    try call.confirm("Ending the warning about lost revocations", name: "confirm")
    let done: AdminConfirmRevocationsResponse = try call.link().call(
      AdminService.confirmRevocations, AdminConfirmRevocationsRequest(), timeout: try call.timeout()
    )
    call.renderer.show(
      .record(
        [Field("Confirmed", "revocations")],
        .object([JsonMember("missing", .strings(done.missing.map(\.name)))]), name: "revocations"))
    if done.missing.isEmpty { return }
    call.renderer.showMissing(done.missing.map { ($0.name, $0.why) }, "not confirmed on")
    call.outcome = .unreachable
  }
}
