internal import AdminMessages
internal import Base
internal import Json
internal import Settings
internal import Trust
internal import TrustMessages

enum FederationCard: Command {
  static let form = CommandForm(
    "federation card",
    "Print this cluster's card for its peers. The first time, CLUSTER names this cluster.",
    arguments: [CommandArgument("CLUSTER", required: false)],
    options: CardExchange.options,
    examples: ["posthouse federation card relay.example.org --url https://relay.example.org:8443"])

  static func run(_ call: Call) throws(Fault) {
    call.renderer.show(
      .text(try CardExchange(call: call).ownCard(named: call.word(0)), member: "card"))
  }
}

enum FederationAdd: Command {
  static let form = CommandForm(
    "federation add",
    "Add another cluster as a peer. CARD is its card, or a file with it. Without CARD, exchange cards.",
    arguments: [CommandArgument("CARD", required: false)],
    options: [
      CommandOption("--as", value: "CLUSTER", "This cluster's name; required the first time."),
      CommandOption(
        "--replace", "Accept a card that shares no key with the known peer of its name."),
    ] + CardExchange.options,
    examples: [
      "posthouse federation add --as relay.acme.example", "posthouse federation add globex.card",
    ])

  static func run(_ call: Call) throws(Fault) {
    let exchange = CardExchange(call: call)
    // A bad card changes nothing.
    var given: PastedCard?
    if let argument = call.parsed.argument(0) {
      given = try exchange.peerCard(in: exchange.text(of: argument))
    }
    if given == nil || ["--as", "--url", "--authority"].contains(where: call.parsed.has) {
      exchange.offer(try exchange.ownCard(named: call.parsed.value("--as") ?? ""))
    }
    let pasted = if let given { given } else { try exchange.peerCard(in: exchange.awaitCard()) }
    let card = pasted.card
    let request = TrustCardText(text: pasted.text, replace: call.parsed.has("--replace"))
    let all: TrustPeers = try call.ask(AdminService.addPeer, request)
    let admit: String = call.again(
      "posthouse policy admit 'TENANT@\(card.name)/*' --skill SKILL --fingerprint THEIR_ROOT --root FILE"
    )
    call.renderer.show(
      .record(
        [
          Field("Peer", card.name), Field("URLs", card.urls.joined(separator: ",")),
          Field("CA", card.authorities.isEmpty ? "the system's" : "its own"),
        ], (all.peers.first { $0.name == card.name } ?? TrustPeer(card: card)).json,
        name: card.name,
        notes: [
          Note("Its operator has to add the card of \(all.cluster). To offer it a skill: \(admit)")
        ]))
    // The guests' tokens are revoked with the replaced keys.
    if request.replace { call.reportSpread(of: "@" + card.name) }
  }
}

enum FederationList: Command {
  static let form = CommandForm(
    "federation ls", "List the peer clusters and their state.",
    examples: ["posthouse federation ls"])

  static func run(_ call: Call) throws(Fault) {
    let all: TrustPeers = try call.ask(AdminService.listPeers, TrustFilter())
    let columns: [Column] = [
      .left("PEER"), .left("STATE"), .right("EXPORTS"), .right("IMPORTS"), .right("GUESTS"),
      .right("TODAY"),
      .wide("LAST CONTACT"), .wide("URLS"), .left("ERROR"),
    ]
    let rows = all.peers.map {
      ViewRow(
        cells: [
          $0.name, $0.state, "\($0.exports)", "\($0.imports)", "\($0.guests)",
          Shown.size($0.bytesToday),
          Shown.time($0.lastContactUnixNs), $0.card?.urls.joined(separator: ",") ?? "",
          Shown.orDash($0.error),
        ], json: $0.json, name: $0.name)
    }
    call.renderer.show(.list(columns, rows))
  }
}

enum FederationRemove: Command {
  static let form = CommandForm(
    "federation rm",
    "Remove a peer with its exports and grants. Its agents' streams close, and their jobs are cancelled.",
    arguments: [CommandArgument("PEER")], options: [Call.yes],
    examples: ["posthouse federation rm relay.globex.example"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    try call.confirm("Removing peer \(name)", name: name)
    let _: AdminTenant = try call.ask(
      AdminService.deleteTenant, AdminTenantRequest(tenant: "@" + name))
    call.renderer.show(
      .record([Field("Removed", name)], .object([("name", .string(name))]), name: name))
    call.reportSpread(of: "@" + name)
  }
}

extension TrustPeer {
  fileprivate var json: JsonValue {
    .object(members + [("last_contact", Shown.timeJson(lastContactUnixNs))])
  }
}
