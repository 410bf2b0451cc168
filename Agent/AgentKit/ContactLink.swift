internal import AgentStore
internal import Base
internal import BaseCrypto
internal import ChannelMessages
internal import Codec
internal import MLS
internal import MLSCrypto

/// Another agent wants this one in its channel. `Agent.accept` or `Agent.decline` answers it.
public struct JoinOffer: Sendable, Equatable {
  public var channel: String
  /// The sender's name in its channels, as it says; `peerID` is proved by its signature.
  public var name: String
  public var peerID: String
  let id: [UInt8]
}

/// An agent's contact channel: what others ask, and what comes after an answer.
actor ContactLink {
  private let name: String
  private let link: RelayLink
  private let store: AgentStore
  private let publisher: LetterPublisher
  private let key: SignatureKey
  private var reader: Task<Void, Never>?
  private var cursor: UInt64 = 0
  private var welcomes: [[UInt8]: (sender: String, done: CheckedContinuation<[UInt8]?, Never>)] =
    [:]
  nonisolated let offers: AsyncStream<JoinOffer>
  private let bell: AsyncStream<JoinOffer>.Continuation

  private static let row = "/contact"

  /// nil: the agent takes no requests.
  static func make(
    _ place: String?, _ peerID: String, _ link: RelayLink, _ store: AgentStore, _ key: SignatureKey
  ) throws(AgentError) -> ContactLink? {
    guard let place else { return nil }
    let name = "\(place)/\(peerID)"
    guard ChannelName(name) != nil else {
      throw AgentError(
        .channelName, "bad_channel_name", "'\(place)'", remedy: "write org/namespace")
    }
    return ContactLink(name, link, store, key)
  }

  private init(_ name: String, _ link: RelayLink, _ store: AgentStore, _ key: SignatureKey) {
    self.name = name
    self.link = link
    self.store = store
    self.key = key
    publisher = LetterPublisher(name, link)
    (offers, bell) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(AgentLimits.offers))
  }

  func begin() {
    if reader != nil { return }
    if let stored = try? store.value(.pending, ContactLink.row) {
      cursor = UInt64(bigEndianBytes: stored.readable(0..<stored.count))
    }
    reader = Task { [weak self, link] in
      var pause = Duration.milliseconds(100)
      var moves = link.moves
      while let wasRead = await self?.read() {
        pause = wasRead ? .milliseconds(100) : min(pause * 2, .seconds(10))
        await link.rest(pause, begunAt: moves)
        moves = link.moves
      }
    }
  }

  func close() async {
    reader?.cancel()
    bell.finish()
    publisher.close()
    for (_, waiting) in welcomes { waiting.done.resume(returning: nil) }
    welcomes = [:]
  }

  /// Whether the relay has answered; nil: nobody wants more.
  private func read() async -> Bool? {
    var hasAnswered = false
    do throws(AgentError) {
      if let head = try await read(follows: false).head, head < cursor {
        // The log was set back. Old requests are passed over by their age.
        cursor = 0
      }
      hasAnswered = true
      link.monitor.receiveConnected(to: link.address)
      _ = try await read(follows: true)
    } catch {
      if error.code == "retention_passed" {
        cursor = 0
      } else if !Task.isCancelled {
        _ = await link.noteFailure(error)
      }
    }
    return Task.isCancelled ? nil : hasAnswered
  }

  private func read(follows: Bool) async throws(AgentError) -> LogEnd {
    var request = ReadRequest()
    request.channel = name
    request.fromSequence = cursor + 1
    request.follow = follows
    let feed = try await link.read(request)
    defer { feed.cancel() }
    while let batch = try await feed.next() {
      for bytes in batch {
        if let response = try? ReadResponse(decoding: bytes) { receive(response) }
      }
      try? store.write(
        [.put(.pending, ContactLink.row, Secret(bigEndianBytes(cursor)))], synced: false)
    }
    return feed.logEnd
  }

  private func receive(_ response: ReadResponse) {
    cursor = max(cursor, min(response.sequence, Limits.maxSequence))
    guard let letter = ContactLetter(response.payload, in: name) else { return }
    let sender = PeerName.make(letter.sender)
    switch letter.kind {
    case .request:
      let age = Int64(Wall.seconds) - response.timeUnixNs / 1_000_000_000
      let parts = String(decoding: letter.body, as: UTF8.self).split(separator: "\n", maxSplits: 1)
      guard age < AgentLimits.offerSeconds, parts.count == 2, ChannelName(String(parts[0])) != nil
      else { return }
      bell.yield(
        JoinOffer(
          channel: String(parts[0]), name: String(parts[1]), peerID: sender, id: letter.id))
    case .welcome:
      if welcomes[letter.id]?.sender == sender {
        welcomes.removeValue(forKey: letter.id)?.done.resume(returning: letter.body)
      }
    case .reply: break
    }
  }

  /// Answers, and waits for the Welcome that a key package is answered with; nil: the agent is closed.
  func answer(_ offer: JoinOffer, _ package: [UInt8]) async throws(AgentError) -> [UInt8]? {
    let letter = try ContactLetter(.reply, from: key, id: offer.id, package).sealed(for: name, key)
    if package.isEmpty {
      _ = try await publisher.publish(letter)
      return nil
    }
    let publisher = publisher
    let id = offer.id
    Task { [weak self] in
      if (try? await publisher.publish(letter)) == nil { await self?.giveUp(id) }
    }
    return await withTaskCancellationHandler {
      await withCheckedContinuation { done in welcomes[id] = (offer.peerID, done) }
    } onCancel: {
      Task { await self.giveUp(id) }
    }
  }

  private func giveUp(_ id: [UInt8]) {
    welcomes.removeValue(forKey: id)?.done.resume(returning: nil)
  }
}

// MARK: for programs

extension Agent {
  /// Requests of other agents to join their channels, to an agent with `AgentSettings.contact`; the latest 64 wait. Those of the
  /// last ten minutes also come when the agent was away. For one reader.
  public nonisolated var offers: AsyncStream<JoinOffer> {
    contact?.offers ?? AsyncStream { $0.finish() }
  }

  /// Joins the channel. The agent that asked must run.
  /// - Throws: `timeout`.
  public func accept(
    _ offer: JoinOffer, timeout: Duration = .seconds(60)
  ) async throws(AgentError) -> AgentChannel {
    guard let contact else { throw AgentError.closed }
    return try await link.bounded(timeout, "joining \(offer.channel)") {
      () async throws(AgentError) in
      let package = try await self.makeKeyPackage()
      guard let welcome = try await contact.answer(offer, package) else { throw AgentError.closed }
      return try await self.join(offer.channel, welcome: welcome)
    }
  }

  /// Tells the agent that asked that this one does not come.
  public func decline(_ offer: JoinOffer) async throws(AgentError) {
    _ = try await contact?.answer(offer, [])
  }
}

extension AgentChannel {
  /// Asks an agent that was found by its skill into this channel, and waits until it has accepted.
  /// - Throws: `not_found` when it has no contact channel, `declined`, `timeout`, `forbidden` when this agent's key may not use
  ///   the contact channel.
  public func invite(
    _ agent: FoundAgent, timeout: Duration = .seconds(60)
  ) async throws(AgentError) {
    guard ChannelName(agent.contact) != nil else {
      throw AgentError(
        .runtime, "not_found", "\(agent.name) accepts no requests",
        remedy: "start it with a contact, or send it an invitation")
    }
    try await link.bounded(timeout, "inviting \(agent.name)") { () async throws(AgentError) in
      try await self.ask(agent)
    }
  }

  private func ask(_ agent: FoundAgent) async throws(AgentError) {
    try check()
    let key = engine.group.mls.signatureKey
    let id = Random.bytes(16)
    let door = LetterPublisher(agent.contact, link)
    defer { door.close() }
    let own = engine.group.ownName
    let request = ContactLetter(.request, from: key, id: id, Array("\(name)\n\(own)".utf8))
    let place = try await door.publish(try request.sealed(for: agent.contact, key))
    let package = try await reply(to: id, of: agent, after: place)
    guard !package.isEmpty else {
      throw AgentError(.runtime, "declined", "\(agent.name) declined to join \(name)")
    }
    let welcome = try await admit(package, of: agent)
    let letter = ContactLetter(.welcome, from: key, id: id, welcome)
    _ = try await door.publish(try letter.sealed(for: agent.contact, key))
  }

  /// Reads the other agent's contact channel until it has answered.
  private func reply(
    to id: [UInt8], of agent: FoundAgent, after place: UInt64
  ) async throws(AgentError) -> [UInt8] {
    var request = ReadRequest()
    request.channel = agent.contact
    request.follow = true
    request.fromSequence = place + 1
    while true {
      try check()
      let feed = try await link.read(request)
      defer { feed.cancel() }
      do throws(AgentError) {
        while let batch = try await feed.next() {
          for bytes in batch {
            guard let response = try? ReadResponse(decoding: bytes) else { continue }
            request.fromSequence = response.sequence + 1
            if let letter = ContactLetter(response.payload, in: agent.contact), letter.id == id,
              letter.kind == .reply, PeerName.make(letter.sender) == agent.peerID
            {
              return letter.body
            }
          }
        }
      } catch {
        if error.kind == .auth { throw error }
      }
      try? await Task.sleep(for: .milliseconds(300))
    }
  }
}
