internal import AgentKit
internal import Json
internal import PortWire

internal import class Report.Lock

/// Agents and channels that callers hold, by number; and the methods.
actor Objects {
  private var agents: [Int64: Agent] = [:]
  private let channels = Lock<[Int64: OpenChannel]>([:])
  private var numbers: [ObjectIdentifier: Int64] = [:]
  /// By agent.
  private var offers: [Int64: OfferReader] = [:]
  private let events = EventQueue()
  private let tokens = TokenRequests()
  private var last: Int64 = 0

  private var program: ProgramHooks {
    ProgramHooks(
      readsLog: { [events] in events.hasReader }, log: { [events] in events.add($0) },
      issuerToken: { [tokens] tenant, source in
        IssuerToken(tenant: tenant) { try await tokens.ask(source) }
      })
  }

  nonisolated func channel(_ number: Int64) -> OpenChannel? { channels.withLock { $0[number] } }

  /// Runs a method on the program's thread, which saves two switches of threads. Returns nil for a method that may wait.
  static func runAtOnce(_ method: String, _ fields: CallFields) throws(AgentError) -> Answer? {
    switch method {
    case "credential" where fields.text("credential_file") == nil: return try .credential(fields)
    case "close_port":
      SkillPort.close(Int32(clamping: fields.id("port")))
      return Answer()
    default: return nil
    }
  }

  func run(
    _ method: String, _ fields: CallFields, _ data: [UInt8]
  ) async throws(AgentError) -> Answer {
    switch method {
    case "agent": return try await makeAgent(fields)
    case "credential": return try .credential(fields)
    case "skill_secret": return try .skillSecret(fields)
    case "events": return await events.next()
    case "token_requests": return await tokens.queue.next()
    case "token_answer":
      tokens.answer(fields)
      return Answer()
    case "locate":
      return Answer(located: try await AgentSettings(locatingBy: fields, program).located())
    case "create", "open", "channels", "connection", "join", "join_added", "offer_packages",
      "welcome", "key_package", "close_agent", "await_relay", "current_credential",
      "register", "unregister", "current_relay", "trust", "open_port", "tenant", "trust_skill",
      "trust_tenant", "distrust", "discover", "search", "describe", "next_offer", "accept",
      "decline":
      guard let agent = agents[fields.id("agent")] else { throw AgentError.noObject }
      return try await run(method, agent, fields, data)
    default:
      guard let open = channel(fields.id("channel")) else { throw AgentError.noObject }
      return try await run(method, open, fields, data)
    }
  }

  private func makeAgent(_ fields: CallFields) async throws(AgentError) -> Answer {
    let settings = try AgentSettings(openingBy: fields, program)
    let agent = try Agent(settings)
    do throws(AgentError) {
      if settings.awaitsRelay(by: fields) { try await agent.awaitRelay() }
    } catch {
      await agent.close()
      throw error
    }
    last += 1
    agents[last] = agent
    offers[last] = OfferReader(agent)
    return Answer(
      agent: last, peerID: agent.peerID, directory: agent.settings.directory,
      fingerprint: agent.fingerprint)
  }

  private func run(
    _ method: String, _ agent: Agent, _ fields: CallFields, _ data: [UInt8]
  ) async throws(AgentError) -> Answer {
    func keep(_ channel: AgentChannel) -> Answer { self.keep(channel, of: fields.id("agent")) }
    switch method {
    case "create":
      let replacing = fields.flag("replace") ?? false
      return keep(try await agent.create(try fields.required("name"), replacing: replacing))
    case "open":
      let name = try fields.required("name")
      guard let channel = try await agent.open(name) else {
        throw AgentError(
          .runtime, "not_found", "this agent is in no channel \(name)",
          remedy: "create it, or join it with an invitation")
      }
      return keep(channel)
    case "channels":
      return Answer(["channels": .array(try await agent.storedChannels().map { .string($0) })])
    case "await_relay":
      try await agent.awaitRelay()
      return Answer()
    case "current_credential":
      return Answer(try await agent.credential(after: fields.optional("after")))
    case "connection": return Answer(agent.connection)
    case "join":
      return keep(
        try await agent.join(
          try fields.required("name"), token: try fields.required("token"),
          secret: try fields.optional("secret"), timeout: fields.timeout))
    case "trust":
      try await agent.trust(
        try fields.required("name"), tenant: try fields.required("tenant"),
        fingerprint: try fields.required("fingerprint"))
      return Answer()
    case "trust_tenant":
      try await agent.trust(
        tenant: try fields.required("tenant"), root: try fields.required("fingerprint"))
      return Answer()
    case "distrust":
      try await agent.distrust(fingerprint: try fields.required("fingerprint"))
      return Answer()
    case "open_port":
      return try await SkillPort.open(for: agent, version: fields.integer("version") ?? 6)
    case "tenant":
      let tenant =
        if let timeout = fields.givenTimeout { try await agent.tenant(timeout: timeout) } else {
          try await agent.tenant()
        }
      return Answer(["tenant": .string(tenant ?? "")])
    case "trust_skill":
      try await agent.trust(
        skill: try fields.required("skill"), fingerprint: try fields.required("fingerprint"))
      return Answer()
    case "join_added":
      return keep(try await agent.join(try fields.required("name"), timeout: fields.timeout))
    case "offer_packages":
      try await agent.offerKeyPackages(isPublic: fields.flag("public") ?? false)
      return Answer()
    case "welcome":
      return keep(try await agent.join(try fields.required("name"), welcome: data))
    case "current_relay": return Answer(["address": .string(agent.currentRelay)])
    case "key_package": return Answer(data: try await agent.makeKeyPackage())
    case "register":
      let skills = fields.list("skills").map { skill in
        Skill(
          skill.text("id") ?? "", description: skill.text("description") ?? "",
          tags: skill.strings("tags"))
      }
      let description = fields.text("description") ?? ""
      if fields.flag("optional") == true {
        try await agent.registerIfReachable(skills, description: description)
      } else {
        try await agent.register(skills, description: description)
      }
      return Answer()
    case "unregister":
      try await agent.unregister()
      return Answer()
    case "next_offer":
      guard let (number, offer) = await offers[fields.id("agent")]?.next() else {
        return .end
      }
      return Answer([
        "offer": .count(number), "channel": .string(offer.channel),
        "name": .string(offer.name), "peer_id": .string(offer.peerID),
      ])
    case "accept", "decline":
      guard let offer = await offers[fields.id("agent")]?.take(fields.id("offer")) else {
        throw AgentError(.runtime, "not_found", "the request was answered already")
      }
      if method == "accept" { return keep(try await agent.accept(offer, timeout: fields.timeout)) }
      try await agent.decline(offer)
      return Answer()
    case "search": return try await agent.search(by: fields)
    case "describe": return try await agent.describe(by: fields)
    case "discover":
      let found = try await agent.discover(
        try fields.required("skill"), tags: fields.strings("tags"),
        limit: fields.integer("limit") ?? 100)
      return Answer(found: found)
    default:
      agents[fields.id("agent")] = nil
      offers[fields.id("agent")] = nil
      let own = channels.withLock { $0.filter { $0.value.agent == fields.id("agent") } }
      let end = ContinuousClock.now + fields.timeout(else: OpenChannel.flushSeconds)
      var failure: AgentError?
      for (number, open) in own {
        let error = await close(number, open, timeout: ContinuousClock.now.duration(to: end))
        failure = failure ?? error
      }
      await agent.close()
      if let failure { throw failure }
      return Answer()
    }
  }

  /// A channel has one number for as long as it is open.
  private func keep(_ channel: AgentChannel, of agent: Int64) -> Answer {
    let number = numbers[ObjectIdentifier(channel)] ?? last + 1
    if number > last {
      last = number
      numbers[ObjectIdentifier(channel)] = number
      channels.withLock { $0[number] = OpenChannel(channel, of: agent) }
    }
    return Answer(["channel": .count(number), "name": .string(channel.name)])
  }

  /// Returns why posted messages were not sent.
  private func close(_ number: Int64, _ open: OpenChannel, timeout: Duration) async -> AgentError? {
    var failure: AgentError?
    do throws(AgentError) {
      if timeout > .zero { try await open.channel.flush(timeout: timeout) }
    } catch {
      failure = error
    }
    await open.channel.close()
    channels.withLock { $0[number] = nil }
    numbers[ObjectIdentifier(open.channel)] = nil
    return failure
  }

  private func run(
    _ method: String, _ open: OpenChannel, _ fields: CallFields, _ data: [UInt8]
  ) async throws(AgentError) -> Answer {
    let channel = open.channel
    switch method {
    case "send":
      let receipt = try await channel.send(
        data, durability: fields.text("durability") == "synced" ? .synced : .written)
      return Answer(receipt)
    case "readers", "wait_for_readers":
      let receipt = Receipt(sequence: try fields.sequence())
      let readers =
        method == "readers"
        ? await channel.readers(of: receipt)
        : try await channel.waitForReaders(
          fields.integer("count") ?? 1, of: receipt,
          timeout: fields.flag("unbounded") == true ? nil : fields.timeout(else: .infinity))
      return Answer([
        "read": .count(readers.read), "telling": .count(readers.telling),
        "others": .count(readers.others),
      ])
    case "next":
      guard let message = try await open.next(atMost: 1, acknowledges: true)?.first else {
        return .end
      }
      return Answer(message)
    case "invite":
      let token = try await channel.invite(
        uses: fields.integer("max_uses") ?? 1, seconds: fields.integer("ttl") ?? 3_600)
      return Answer(["token": .string(token)])
    case "invite_agent":
      let asked = FoundAgent(
        peerID: try fields.required("peer_id"), name: try fields.required("name"),
        contact: fields.text("contact") ?? "")
      try await channel.invite(asked, timeout: fields.timeout)
      return Answer()
    case "rotate":
      try await channel.rotateKeys()
      return Answer()
    case "leave", "close_for_all":
      if method == "leave" { try await channel.leave() } else { try await channel.closeForAll() }
      return Answer()
    case "close":
      let timeout = fields.timeout(else: OpenChannel.flushSeconds)
      if let failure = await close(fields.id("channel"), open, timeout: timeout) { throw failure }
      return Answer()
    default:
      if let answer = try await channel.runOnMembers(method, fields, data) { return answer }
      throw AgentError(.runtime, "unimplemented", "this library has no method '\(method)'")
    }
  }
}

/// Requests to join, for callers that ask one at a time; kept by number until they are answered.
private actor OfferReader {
  private let offers: AsyncStream<JoinOffer>
  private var open: [Int64: JoinOffer] = [:]
  private var last: Int64 = 0
  private var isBusy = false
  private var waiting: [CheckedContinuation<Void, Never>] = []

  init(_ agent: Agent) { offers = agent.offers }

  func next() async -> (number: Int64, offer: JoinOffer)? {
    while isBusy { await withCheckedContinuation { waiting.append($0) } }
    isBusy = true
    defer {
      isBusy = false
      if !waiting.isEmpty { waiting.removeFirst().resume() }
    }
    for await offer in offers {
      last += 1
      open[last] = offer
      open[last - OfferReader.most] = nil
      return (last, offer)
    }
    return nil
  }
  /// Requests that nobody answers are forgotten then.
  private static let most: Int64 = 1_000

  func take(_ number: Int64) -> JoinOffer? { open.removeValue(forKey: number) }
}
