package import AgentBase
internal import AgentChannels
internal import Base
internal import BaseCrypto
internal import ChannelMessages
internal import MLS
internal import MLSCrypto
package import RelayAccess
package import SkillLookup

// Asks an agent into this channel, by letters in that agent's contact channel.
//
// A contact channel is named by its agent's peer id. The asking agent writes its channel's name there, the other answers with
// a key package, and the Welcome follows. Each letter is signed with the key of its sender's peer id. The key package must
// have that same key, so no other agent can join.
extension ChannelHost {
  package func invite(_ agent: FoundAgent, timeout: Duration) throws(AgentError) -> Future<Void> {
    guard ChannelName(agent.contact) != nil else {
      throw AgentError(
        .runtime, "not_found", "\(agent.name) accepts no requests",
        remedy: "start it with a contact, or send it an invitation")
    }
    try check()
    let key = engine.group.mls.signatureKey
    let id: [UInt8] = Random.bytes(16)
    let door = LetterPublisher(agent.contact, link)
    func write(_ kind: ContactLetter.Kind, _ body: [UInt8]) throws(AgentError) -> Future<UInt64> {
      try door.publish(ContactLetter(kind, from: key, id: id, body).sealed(for: agent.contact, key))
    }
    return try write(.request, Array("\(name)\n\(engine.group.ownName)".utf8))
      .then { [self] place in awaitReply(to: id, of: agent, after: place) }
      .then { [self] package throws(AgentError) in try admit(package, of: agent) }
      .then { welcome throws(AgentError) in try write(.welcome, welcome).completion }
      .finally { _ in door.close() }
      .bounded(timeout, "inviting \(agent.name)", by: link)
  }

  /// Reads the other agent's contact channel until it has answered.
  private func awaitReply(to id: [UInt8], of agent: FoundAgent, after place: UInt64)
    -> Future<[UInt8]>
  {
    var cursor: UInt64 = place
    func isReply(_ letter: ContactLetter) -> Bool {
      letter.id == id && letter.kind == .reply && PeerName.make(letter.sender) == agent.peerID
    }
    let reading = Future<[UInt8]?> { [link] done in
      var request = ReadRequest()
      request.channel = agent.contact
      request.follow = true
      request.fromSequence = min(cursor, Limits.maxSequence) + 1
      let steps = Steps(done)
      steps.current = link.read(request) { responses in
        cursor = responses.last?.sequence ?? cursor
        let letters = responses.compactMap { ContactLetter($0.payload, in: agent.contact) }
        if let reply = letters.first(where: isReply) { steps.finish(.success(reply.body)) }
      }.start { steps.finish($0.map { _ in nil }) }
      return steps.cancellation
    }
    return Future.repeating(on: loop) { [self] () throws(AgentError) in
      try check()
      return reading.whenEnded { [self] result throws(AgentError) in
        if case .success(let reply?) = result { return .value(reply) }
        if case .failure(let error) = result, error.kind == .auth { throw error }
        return loop.sleep(.milliseconds(300)).map { nil }
      }
    }
  }

  /// Adds the owner of this key package, which must have the key of the agent that was found, and gives the Welcome. The agent
  /// counts as one of the tenant in which it takes requests.
  private func admit(_ keyPackage: [UInt8], of agent: FoundAgent) throws(AgentError)
    -> Future<[UInt8]>
  {
    guard !keyPackage.isEmpty else {
      throw AgentError(.runtime, "declined", "\(agent.name) declined to join \(name)")
    }
    guard let package = (try? MLSMessage(decoding: keyPackage))?.keyPackage,
      PeerName.make(package.leaf.signatureKey) == agent.peerID
    else { throw AgentError(.mls, "mls", "the key package is not that of \(agent.peerID)") }
    let joiner = Joiner(
      package, tenant: ChannelGroup.home(of: agent.contact), home: engine.group.membership.home)
    // The relay's registry has chosen the name and the tenant, so it could offer any agent that has a credential.
    return try add(joiner, fingerprint: nil, isFromDirectory: false, acceptsCredential: false)
  }
}
