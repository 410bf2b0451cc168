import Engine
import Link
import LinkMail
import NodeCore

// Numbered mail leaves in order. So on a slow connection, mail gets its number only when the connection has space for it.
extension LinkHost {
  /// Queues mail, on loop 0.
  func enqueue(_ mail: LinkMail, on link: NodeLink) -> LinkSession<LinkMail>.Admission {
    if case .channel(let number, let family, let name) = mail, !link.isOwn {
      link.introduced[number] = (family, name)
    }
    let cost: Int = mail.cost
    let isPublish: Bool = mail.isPublish
    guard !link.turns.isEmpty || cost > link.stream?.freeBytes ?? .max,
      link.session?.isUp == true || !link.turns.isEmpty
    else { return number(mail, isEssential: !isPublish, on: link) }
    if isPublish, (link.session?.queuedBytes ?? 0) + cost > settings.queueBytes { return .full }
    let channel = link.channel(of: mail)
    link.turns.append(
      mail, cost: cost, tenant: String(channel?.name.prefix { $0 != "/" } ?? ""),
      isSlim: channel?.family ?? .skytale != .skytale)
    // The session's queue takes the excess, and slows the publishers when it fills.
    while link.turns.bytes > settings.queueBytes / 2, numberNext(on: link) != nil {}
    return .taken
  }

  /// Sends as much waiting mail as the connection has space for.
  func takeTurns(on link: NodeLink) {
    guard !link.turns.isEmpty, link.session?.isUp == true, let stream = link.stream else { return }
    var free: Int = stream.freeBytes
    while free > 0, let cost = numberNext(on: link) { free -= cost }
    stream.flush()
  }

  func receive(_ part: MailPart, on link: NodeLink) {
    do throws(ReadError) {
      if let mail = try link.assembly.receive(part) { receive(mail, on: link) }
    } catch {
      link.traffic.malformed &+= 1
      node.log.error("link gives up: the parts of a mail are invalid", ["peer": .of(link.name)])
      abandon(link)
    }
  }

  /// Returns the cost of the mail; nil: none waits.
  private func numberNext(on link: NodeLink) -> Int? {
    guard let mail = link.turns.next(mayCut: link.version >= LinkMail.partVersion) else {
      return nil
    }
    _ = number(mail, isEssential: true, on: link)
    return mail.cost
  }
}

extension NodeLink {
  fileprivate func channel(of mail: LinkMail) -> (family: Family, name: String)? {
    guard let (number, toOwner) = mail.channelNumber else { return nil }
    if toOwner { return introduced[number] }
    return near.channel(number, of: peer).map { ($0.family, $0.name) }
  }
}

extension LinkMail {
  fileprivate var isPublish: Bool {
    switch self {
    case .request(_, _, .publish), .live: true
    default: false
    }
  }
}
