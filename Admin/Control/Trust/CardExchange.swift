internal import AdminMessages
internal import Base
internal import Settings
internal import Trust
internal import TrustMessages

/// Gets this cluster's card for an operator, and a peer's card from them.
struct CardExchange {
  /// The options that change this cluster's card.
  static let options = [
    CommandOption(
      "--url", value: "URL",
      "A public URL of this cluster's token API; may be given again. At first: each node's.",
      repeats: true),
    CommandOption(
      "--authority", value: "FILE",
      "The CA of the certificates there, or `system`. At first: a managed cluster's, else system."),
  ]
  /// Mail breaks longer lines, and a terminal cuts a pasted one at 4,095 bytes.
  private static let columns = 72

  let call: Call

  /// Applies the name and the options, and returns this cluster's card. `name` empty: it stays.
  func ownCard(named name: String) throws(Fault) -> String {
    var card = TrustCard(
      name: name,
      urls: call.parsed.values("--url").map { $0.hasSuffix("/") ? String($0.dropLast()) : $0 })
    if let path = call.parsed.value("--authority") {
      card.authorities = path == "system" ? [[]] : try CACertificates.read(call.file(path))
    }
    let made: TrustCardText =
      card == TrustCard()
      ? try call.ask(AdminService.getCard, TrustFilter())
      : try call.ask(AdminService.nameCluster, card)
    return call.parsed.has("--authority") ? made.text : try withPresentCAs(made.text)
  }

  /// Returns the CAs of the own card, in DER.
  static func cas(in text: String) -> [[UInt8]] {
    (try? PastedCard.all(in: text).first?.card.authorities) ?? []
  }

  /// Returns the own card, after replacing any former CA of a managed cluster in it.
  private func withPresentCAs(_ text: String) throws(Fault) -> String {
    let embedded: [[UInt8]] = Self.cas(in: text)
    if embedded.isEmpty { return text }
    let status: AdminNodeStatus = try call.ask(AdminService.getStatus, AdminGetStatusRequest())
    guard let next = EmbeddedCAs.updated(embedded, to: status.edgeCaList) else { return text }
    let made: TrustCardText = try call.ask(AdminService.nameCluster, TrustCard(authorities: next))
    return made.text
  }

  /// Prints the own card on stderr.
  func offer(_ card: String) {
    call.renderer.note("Send this card to the other cluster's operator:")
    for start in stride(from: 0, to: card.utf8.count, by: Self.columns) {
      call.renderer.note(
        String(decoding: card.utf8.dropFirst(start).prefix(Self.columns), as: UTF8.self))
    }
    call.renderer.note("")
  }

  /// The text of an argument that is a card, or names a file with one.
  func text(of argument: String) throws(Fault) -> String {
    if argument.firstRange(of: TrustCard.prefix) != nil { return argument }
    return String(decoding: SavedText.utf8(try call.file(argument)) ?? [], as: UTF8.self)
  }

  /// The other cluster's card in a text. A reply may quote this cluster's too.
  func peerCard(in text: String) throws(Fault) -> PastedCard {
    let found = try PastedCard.all(in: text)
    if found.count == 1 { return found[0] }
    let peers: TrustPeers = try call.ask(AdminService.listPeers, TrustFilter())
    let others = found.filter { $0.card.name != peers.cluster }
    guard others.count == 1 else {
      let names = found.map(\.card.name).joined(separator: ", ")
      throw Fault(
        .usage, "the text has \(found.count) cards (\(names)): remove all but the one to add")
    }
    return others[0]
  }

  /// Reads a pasted card up to an empty line. A mail is read to the end of the input, or the shell would get its rest.
  func awaitCard() throws(Fault) -> String {
    call.renderer.note("Paste their card, then an empty line:")
    var text = ""
    var isMail = false
    while text.utf8.count <= TrustLimits.documentBytes, let line = call.renderer.terminal.readLine()
    {
      let part = line.filter { !$0.isWhitespace && $0 != "\u{feff}" }
      if part.isEmpty, !text.isEmpty, !isMail {
        if text.hasPrefix(TrustCard.prefix) { break }
        isMail = true
        call.renderer.note(
          "This is more than a card. When all of it is pasted, press Enter and Ctrl-D.")
      }
      text += part
    }
    if text.isEmpty {
      throw Fault(
        .usage, "no card was pasted, so no peer was added: repeat the command when you have one")
    }
    return text
  }
}
