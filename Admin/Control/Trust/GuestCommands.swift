internal import AdminMessages
internal import Base
internal import Json
internal import Settings
internal import Trust
internal import TrustMessages

enum GuestList: Command {
  static let form = CommandForm(
    "federation guests", "List peers' agents, signed in or revoked.",
    arguments: [CommandArgument("PEER", required: false)],
    examples: ["posthouse federation guests relay.globex.example"])

  static func run(_ call: Call) throws(Fault) {
    call.list(try call.ask(AdminService.listGuests, TrustFilter(name: call.word(0))))
  }
}

enum GuestRevoke: Command {
  static let form = CommandForm(
    "federation revoke",
    "Revoke a peer's agent or a whole tenant. Their streams close, and their stored jobs are cancelled. "
      + "The revocation applies to the name, and so also to a later tenant of that name. Nodes and peers that have "
      + "not confirmed it are named, and the exit code stays 0.",
    arguments: [CommandArgument("GUEST")],
    examples: [
      "posthouse federation revoke globex/bob@relay.globex.example",
      "posthouse federation revoke globex@relay.globex.example",
    ])

  static func run(_ call: Call) throws(Fault) { try call.setGuest(revoked: true) }
}

enum GuestAdmit: Command {
  static let form = CommandForm(
    "federation admit", "Let a revoked guest sign in again.", arguments: [CommandArgument("GUEST")],
    examples: ["posthouse federation admit globex/bob@relay.globex.example"])

  static func run(_ call: Call) throws(Fault) { try call.setGuest(revoked: false) }
}

extension Call {
  fileprivate func setGuest(revoked: Bool) throws(Fault) {
    guard var guest = TrustGuest(name: word(0)) else {
      throw Fault(
        .usage, "a guest is named tenant/agent@cluster or tenant@cluster, not \"\(word(0))\"")
    }
    guest.revoked = revoked
    let answer: TrustGuests = try ask(AdminService.setGuest, guest)
    list(answer)
    guard revoked, let known = answer.guests.first else { return }
    if known.wasRevoked {
      reportUnchanged("\(guest.name) was revoked already")
    } else if known.lastSeenUnixNs == 0 {
      remark(
        "No guest \(guest.name) is known to have signed in: is the name spelled as meant? It is refused from now on. "
          + "\(again("posthouse federation guests")) lists the guests.")
    }
    reportSpread(of: accountName(of: guest.tenant))
  }

  fileprivate func list(_ found: TrustGuests) {
    let rows = found.guests.map {
      let state = $0.revoked ? "revoked" : "admitted"
      return ViewRow(
        cells: [$0.name, state, $0.lastSeenUnixNs == 0 ? "never" : Shown.time($0.lastSeenUnixNs)],
        json: .object([
          ("guest", .string($0.name)), ("state", .string(state)),
          ("last_seen", Shown.timeJson($0.lastSeenUnixNs)),
        ]),
        name: $0.name)
    }
    renderer.show(.list([.left("GUEST"), .left("STATE"), .left("LAST SEEN")], rows))
  }
}
