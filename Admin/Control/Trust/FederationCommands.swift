internal import AdminMessages
internal import Base
internal import Json
internal import Report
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
    "Add another cluster as a peer. CARD is its card, or a file with it. Without CARD, exchange cards. "
      + "The card is found inside any text, such as a saved email. Adding a known peer's new card preserves its "
      + "exports and grants. The options describe your own cluster.",
    arguments: [CommandArgument("CARD", required: false)],
    options: [
      CommandOption("--as", value: "CLUSTER", "This cluster's name; required the first time."),
      CommandOption(
        "--replace",
        "Accept a card that shares no key with the known peer of its name. "
          + "Its guests sign in again. To give the name to another cluster, run `federation rm` first."
      ),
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
    "federation ls", "List the peer clusters, and the relays that this node gossips with.",
    options: [CommandOption("--all", "Include the relays with -o json, jsonl, csv or name too.")],
    examples: ["posthouse federation ls"])

  private static let columns: [Column] = [
    .left("PEER"), .left("STATE"), .left("KIND"), .right("EXPORTS"), .right("IMPORTS"),
    .right("GUESTS"), .right("TODAY"), .wide("LAST CONTACT"), .wide("ADDRESSES"), .left("ERROR"),
  ]

  static func run(_ call: Call) throws(Fault) {
    let all: TrustPeers = try call.ask(AdminService.listPeers, TrustFilter())
    var rows: [ViewRow] = all.peers.map { row($0, isCluster: true) }
    // Scripts of earlier versions take each row for a peer cluster.
    if [.table, .wide].contains(call.renderer.form) || call.parsed.has("--all") {
      rows += try relays(call).map { row($0, isCluster: false) }
    }
    call.renderer.show(.list(columns, rows))
  }

  /// The relays outside the cluster that this node calls, in the form of peers.
  private static func relays(_ call: Call) throws(Fault) -> [TrustPeer] {
    let gossip: AdminGossip
    do throws(Fault) {
      gossip = try call.ask(AdminService.getGossip, AdminGetGossipRequest())
    } catch {
      // The registry is off.
      if error.code == .unimplemented { return [] }
      throw error
    }
    let now: Int64 = Timestamp.now().nanoseconds
    return gossip.peers.filter { !$0.address.hasPrefix("node ") }.map { relay in
      let hasAnswered: Bool = relay.lastSuccessAgoNs >= 0
      return TrustPeer(
        card: TrustCard(name: relay.name, urls: [relay.address]),
        state: relay.failing > 0 ? "down" : hasAnswered ? "up" : "unknown",
        error: relay.failing > 0 ? relay.lastFailure : "",
        lastContactUnixNs: hasAnswered ? now - relay.lastSuccessAgoNs : 0)
    }
  }

  private static func row(_ peer: TrustPeer, isCluster: Bool) -> ViewRow {
    let kind: String = isCluster ? "cluster" : "relay"
    let counts: [String] = [
      "\(peer.exports)", "\(peer.imports)", "\(peer.guests)", Shown.size(peer.bytesToday),
    ]
    var cells: [String] = [peer.name, peer.state, kind] + counts.map { isCluster ? $0 : "-" }
    cells += [
      Shown.time(peer.lastContactUnixNs), peer.card?.urls.joined(separator: ",") ?? "",
      Shown.orDash(peer.error),
    ]
    return ViewRow(
      cells: cells, json: .object(peer.shownMembers + [("kind", .string(kind))]), name: peer.name)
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
  fileprivate var shownMembers: [JsonMember] {
    members + [("last_contact", Shown.timeJson(lastContactUnixNs))]
  }

  fileprivate var json: JsonValue { .object(shownMembers) }
}
