internal import AgentBase
internal import AgentSetup
internal import AgentStore
internal import Base
internal import CallClient
internal import CallCrypto
internal import Credentials
internal import Json
internal import MLSCrypto
internal import PortWire
internal import RelayAccess
internal import SkillLookup

/// An open agent: its directory, its hubs, and the methods that name it. SAFETY: one thread at a time enters the module.
final class ModuleAgent: @unchecked Sendable {
  private let settings: AgentSettings
  private let store: AgentStore
  private let key: SignatureKey
  private let access: ModuleAccess
  private let context: SkillContext
  private let credentialWatch: CredentialWatch?
  private let lookups: ModuleLookups
  private let ports: ModulePorts
  /// The hubs that have not closed.
  private var hubs: [SkillHub] = []
  private var whenClosed: (() -> Void)?
  private var link: ClusterLink { access.clusters.home }
  private var given: GivenTrust { GivenTrust(context.trust.roots, store) }

  /// `settings` are checked.
  init(
    _ settings: AgentSettings, _ scheduler: Scheduler, _ sockets: ModuleSockets,
    _ ports: ModulePorts
  ) throws(AgentError) {
    guard settings.contact == nil else {
      throw Self.nativeOnly("channels, and a contact for them,")
    }
    let store: AgentStore = try withStore { () throws(Fault) in
      if settings.directory.isEmpty { return try AgentStore() }
      return try AgentStore(directory: settings.directory, key: settings.stateKey)
    }
    do throws(AgentError) {
      key = try store.signatureKey(of: settings.identity)
      access = try ModuleAccess(settings, store: store, scheduler, sockets)
    } catch {
      store.end()
      throw error
    }
    self.settings = settings
    self.store = store
    self.ports = ports
    context = SkillContext(settings.forCalls, key, store, access.clusters, on: access.loop)
    lookups = ModuleLookups(context, access.clusters)
    credentialWatch = CredentialWatch(settings, access.clusters) { [context] in
      context.noteTrustChange()
    }
  }

  /// The answer to the method `agent`.
  func answer(number: Int64) -> Answer {
    Answer(
      agent: number, peerID: PeerName.make(key.publicKey), directory: settings.directory,
      fingerprint: Fingerprint.of(key.publicKey))
  }

  /// Locates the relay if it is up, and logs a warning if it is not.
  func awaitRelay(_ done: @escaping ResultCallback<Void>) -> Cancellation {
    link.locateIfUp { [settings] in done($0.map { _ in }.mapError(settings.suggestingDev)) }
  }

  // MARK: methods

  func run(_ method: String, _ fields: CallFields, _ ticket: Ticket) throws(AgentError) {
    switch method {
    case "await_relay": ticket.current = awaitRelay(ticket.then { ticket.answer() })
    case "connection": ticket.answer(Answer(link.monitor.connection))
    case "current_credential":
      guard let credentialWatch else { throw .noCredential }
      ticket.current = credentialWatch.credential(
        after: try fields.optional("after"), ticket.then { ticket.answer(Answer($0)) })
    case "current_relay":
      ticket.answer(Answer(["address": .string(link.monitor.connection.address)]))
    case "open_port":
      let port = ports.open(context, version: fields.integer("version") ?? 6)
      hubs.append(port.hub)
      ticket.answer(Answer(["port": .count(port.number)]))
    case "tenant": lookups.tenant(fields, ticket)
    case "search": try lookups.search(fields, ticket)
    case "describe": try lookups.describe(fields, ticket)
    case "discover": try lookups.discover(fields, ticket)
    case "trust":
      _ = try given.trust(
        fields.required("name"), tenant: fields.required("tenant"),
        fingerprint: fields.required("fingerprint"))
      finishTrustChange(ticket)
    case "trust_tenant":
      try given.trust(tenant: fields.required("tenant"), root: fields.required("fingerprint"))
      finishTrustChange(ticket)
    case "distrust":
      try given.distrust(fields.required("fingerprint"))
      finishTrustChange(ticket)
    case "trust_skill":
      try trust(
        skill: fields.required("skill"), fingerprint: fields.required("fingerprint"), ticket)
    case "register" where fields.flag("optional") != true:
      throw Self.nativeOnly("entries in the registry")
    // The catalogue lists a worker's skills without the registry.
    case "register", "unregister": ticket.answer()
    default: throw Self.nativeOnly("channels")
    }
  }

  private func trust(skill: String, fingerprint: String, _ ticket: Ticket) {
    func pin(_ named: SkillAddress, at cluster: ClusterLink) {
      var address: SkillAddress = named
      address.cluster = cluster.peer
      ticket.attempt { () throws(AgentError) in
        try context.trust.trust(address, fingerprint: fingerprint)
        finishTrustChange(ticket)
      }
    }
    lookups.address(of: skill, outlastsOutage: false, in: ticket) { [access] address in
      ticket.current = access.clusters.link(
        to: address.cluster, ticket.then { pin(address, at: $0) })
    }
  }

  private func finishTrustChange(_ ticket: Ticket) {
    for hub in hubs { hub.recheckTrust() }
    ticket.answer()
  }

  private static func nativeOnly(_ things: String) -> AgentError {
    AgentError(
      .runtime, "unimplemented",
      "\(things) require the native library, and this agent runs on the WebAssembly module",
      remedy:
        "use skills and calls, or run the agent with the native library on Linux (x86-64, glibc)")
  }

  // MARK: the end

  /// Gives up all calls and leases, waits a moment for the relay to hear of it, and releases the directory.
  func close(_ done: @escaping () -> Void) {
    whenClosed = done
    if hubs.isEmpty { return release() }
    access.loop.schedule(after: .seconds(AgentLimits.queueFarewell.wholeSeconds + 1), release)
    for hub in hubs {
      hub.close { [self] in
        hubs.removeAll { $0 === hub }
        if hubs.isEmpty { release() }
      }
    }
  }

  private func release() {
    hubs = []
    access.close { [self] in
      store.end()
      whenClosed.take()?()
    }
  }
}
