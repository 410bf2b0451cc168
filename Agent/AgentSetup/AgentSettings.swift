public import AgentBase
internal import AgentProcess
public import BaseCrypto
package import CallCrypto
public import Credentials
public import RelayAccess

/// Where an agent's relay is, who the agent is, and where it keeps its state.
public struct AgentSettings: Sendable {
  /// gRPC addresses of the relay's nodes: `https://HOST:PORT`; `http://` for a relay on this machine.
  /// The agent races them, and later moves to the nearest node; see `nearest`. Empty: the agent asks the token API for them at
  /// its first call, and for the registry too unless that is given.
  public var relays: [String]
  /// The origin of `relays`, if the token API has named them.
  package var location: RelayLocation?
  /// Addresses of the token API, used in the same way.
  public var apis: [String]
  /// nil: the relay takes agents without one (`--auth open`).
  public var apiKey: String?
  /// In the place of `apiKey`. The agent exchanges it for a token of the relay, and renews that by itself.
  public var issuerToken: IssuerToken? { didSet { hasAdoptedTokenFile = false } }
  /// The agent's name in its channels.
  public var identity: String
  /// The name under which operators see this replica's workers; nil: `POSTHOUSE_WORKER_NAME`, else `identity@host:pid`.
  public var workerName: String?
  /// The agent's state: keys of groups, and how far it has read. One process at a time uses it.
  /// With a credential it may be empty: the state is then in memory, and the agent has no channels.
  public var directory: String
  /// `directory` may be empty without a credential too: nothing of this agent has to outlast its process.
  package var isTransient = false
  /// PEM file of authorities that sign the relay's certificate; nil: those of the credential, else those of the system.
  public var authority: String?
  /// Key that seals the state; nil: `agent.key` in the directory.
  public var stateKey: Secret?
  /// Address of the registry of skills, as `http://HOST:PORT`; several are separated by commas. `off`: there is none.
  public var registry = AgentSettings.localRegistry
  /// The registry that the token API has named. Unlike one that the program has given, it may be behind a firewall.
  package var locatedRegistry: String?
  /// Whether the token API is to name a registry in place of the default one; nil: only together with `relays`.
  package var replacesLocalRegistry: Bool?
  /// Whose the agent's entry in the registry is. All but `open` send the agent's JWT to the registry, whose port has no TLS.
  public var registration = Registration.open
  /// `org/namespace` under which agents that find this one by a skill can ask it into their channels: the requests come in the
  /// channel `org/namespace/PEERID`, which this agent's key and theirs must be allowed to use. nil: nobody can ask.
  public var contact: String?
  /// Whether this agent tells the senders of messages how far its program has read.
  public var tellsReading = true
  /// Whether the agent measures the nodes that the relay lists and uses the nearest. nil: yes. false: `relays` are an
  /// order of preference. true also lets an agent behind a plaintext proxy go to nodes directly.
  public var nearest: Bool?
  /// Whether an agent that measures its nodes uses QUIC in place of TLS over TCP, where a node offers it and UDP gets through.
  public var quic = true
  /// The protocols that the agent may use to reach its relay; nil: `POSTHOUSE_CARRIER`, else `auto`.
  public var carrier: CarrierChoice?
  /// Whether the channels that this agent creates require verified members. It then joins only such channels, and only by a
  /// Welcome that proves an invitation's secret or is signed by a key that `Agent.trust` was given.
  /// Settings from a credential, `fromEnvironment` or `locate` have this set. Without it, a dishonest relay can join.
  public var requiresVerified = false
  /// How often the agent commits new keys in each open channel and queue, to a precision of some seconds; nil: never.
  public var keyUpdateInterval: Duration? = .seconds(86_400)
  /// The secret of this agent's skills and idempotency keys, which its replicas share: any text of 32 characters or more that
  /// nobody can guess. nil: the one in the directory, `Agent.skillSecret()`. A path is refused.
  public var skillSecret: String?
  /// A file with the skill secret, which is read when the agent opens.
  public var skillSecretFile: String?
  package var skillSecretOrigin = SkillSecretOrigin.configured
  /// Proves the agent's tenant and name to other agents, and has the secrets that its replicas share.
  /// It supplies `identity`, `apis`, the CAs and the API key or the issuer's token, where those are empty or nil.
  /// An agent watches the file of `AgentCredential.read(file:)`, and `Agent.settings` has the last renewal.
  public var credential: AgentCredential? {
    get { current?.value }
    set { current = newValue.map { CurrentCredential($0) } }
  }
  /// Each agent has its own, as `cleaned` replaces it.
  private(set) var current: CurrentCredential?
  /// The terms that have filled in these settings. A setting that equals theirs follows a renewal.
  var adoptedTerms: CredentialTerms?
  /// `issuerToken` reads the file that `adoptedTerms` name.
  var hasAdoptedTokenFile: Bool = false
  /// The fingerprints of other tenants' roots, by `tenant` or `tenant@cluster`, beside those in the credential.
  public var trustedRoots: [String: String] = [:]
  /// Fingerprints that verify nobody, as after `Agent.distrust`.
  public var distrusted: [String] = []
  /// How long after its deadline a call of this agent may still start, as after `posthouse queue retry`: 0 to 7 days. Workers
  /// with a credential refuse the call after that.
  public var replayWindow = AgentSettings.longestReplayWindow
  /// Hears of connections, losses, retries and whatever else belongs into the program's log. Called on any thread.
  /// nil: warnings go to standard error.
  public var log: (@Sendable (AgentEvent) -> Void)?

  public enum Registration: String, Sendable {
    /// Of no tenant.
    case open
    /// The tenant's, and found by everybody. This agent also finds the tenant's private entries.
    case tenant
    /// The same, and found only by the tenant's agents.
    case `private`
  }

  /// The registry of a node on this machine, as it is set up by itself.
  public static let localRegistry = "http://127.0.0.1:50052"
  /// The `registry` of an agent that uses only the catalogue.
  public static let noRegistry = "off"
  package static let localApi = "http://127.0.0.1:8080"
  /// The longest name that an MLS credential holds.
  static let nameBytes: Int = 16_384
  /// The life of a dead letter.
  static let longestReplayWindow = Duration.seconds(7 * 86_400)

  package var logOrStandardError: @Sendable (AgentEvent) -> Void {
    log ?? { [identity] in $0.warnOnStandardError(agent: identity) }
  }

  /// The addresses of the relay in one text, separated by commas.
  public var relay: String {
    get { relays.joined(separator: ",") }
    set { relays = AgentSettings.addresses(newValue) }
  }
  /// The addresses of the token API in one text, separated by commas.
  public var api: String {
    get { apis.joined(separator: ",") }
    set { apis = AgentSettings.addresses(newValue) }
  }

  /// For one relay, or several with commas between their addresses.
  public init(
    relay: String, api: String, apiKey: String? = nil, identity: String, directory: String,
    authority: String? = nil, stateKey: Secret? = nil
  ) {
    self.init(
      relays: AgentSettings.addresses(relay), apis: AgentSettings.addresses(api), apiKey: apiKey,
      identity: identity, directory: directory, authority: authority, stateKey: stateKey)
  }

  /// For a relay of several nodes. `relays` and `apis` may differ in number.
  public init(
    relays: [String], apis: [String], apiKey: String? = nil, identity: String, directory: String,
    authority: String? = nil, stateKey: Secret? = nil
  ) {
    self.relays = relays
    self.apis = apis
    self.apiKey = apiKey
    self.identity = identity
    self.directory = directory
    self.authority = authority
    self.stateKey = stateKey
  }

  /// The parts between commas, without whitespace around them; empty ones are left out.
  package static func addresses(_ text: String) -> [String] {
    text.split(separator: ",").map({ $0.trimmed }).filter { !$0.isEmpty }
  }

  /// The same settings as they are meant: without the whitespace that comes with pasted text, and with `~` as the home.
  /// The credential fills in those that are not given.
  package func cleaned() throws(AgentError) -> AgentSettings {
    try refuseMisplacedCredential()
    var clean = self
    clean.relays = relays.map({ $0.trimmed }).filter { !$0.isEmpty }
    clean.apis = apis.map({ $0.trimmed }).filter { !$0.isEmpty }
    clean.contact = contact?.trimmed
    clean.apiKey = apiKey.flatMap { $0.trimmed.isEmpty ? nil : $0.trimmed }
    try clean.cleanSkillSecret()
    if let credential {
      // The program may have read the file long ago.
      let name: String = identity.isEmpty ? credential.terms.agent : identity
      let renewed = try? credential.renewal(for: name, at: ProcessFacts.unixSeconds)
      clean.adoptedTerms = adoptedTerms ?? credential.terms
      if renewed != nil, identity.isEmpty {
        clean.identity = credential.certificate.agent.name ?? ""
      }
      try clean.adopt(renewed ?? credential)
    }
    try clean.cleanTrust()
    try clean.checkApiKey()
    if clean.issuerToken != nil, clean.apiKey != nil {
      throw AgentError(
        .runtime, "bad_request", "an agent has an API key or an issuer's token, not both")
    }
    if registration != .open, clean.apiKey == nil, clean.issuerToken == nil {
      throw AgentError(.runtime, "bad_request", "a tenant's registration needs an API key")
    }
    if let keyUpdateInterval, !AgentLimits.keyUpdateIntervals.contains(keyUpdateInterval) {
      throw AgentError(
        .runtime, "bad_request", "the interval of key updates is 1 second to 10 years")
    }
    if credential == nil && !isTransient || !directory.isEmpty {
      clean.directory = try AgentSettings.expanded(directory)
    }
    if contact != nil { try requireDirectory() }
    clean.authority = try authority.map { path throws(AgentError) in
      try AgentSettings.expanded(path)
    }
    return clean
  }

  func checkApiKey() throws(AgentError) {
    if let key = apiKey, PathShape.matches(key) {
      throw AgentError(
        .auth, "unauthorized", "the API key looks like a file's path",
        remedy: "pass the file's content as the api_key or POSTHOUSE_API_KEY")
    }
    if apiKey?.utf8.contains(where: { !(0x21...0x7e).contains($0) }) == true {
      throw AgentError(
        .auth, "unauthorized",
        "the API key has whitespace, a control character or a letter outside ASCII in it",
        remedy: "copy the key again")
    }
  }

  /// Returns the `cleaned` settings of an agent that opens.
  package func checked() throws(AgentError) -> AgentSettings {
    let clean: AgentSettings = try cleaned()
    try AgentBase.require(
      (1...Self.nameBytes).contains(clean.identity.utf8.count), "an agent needs a name")
    return clean
  }

  static func expanded(_ path: String) throws(AgentError) -> String {
    guard !path.isEmpty, !path.utf8.contains(0) else {
      throw AgentError(.runtime, "bad_request", "a path is empty, or has a NUL character in it")
    }
    guard path == "~" || path.hasPrefix("~/") else { return path }
    // Earlier versions made a folder of that name, and the agent's keys are in it.
    if ProcessFacts.fileExists("./" + path + "/agent.db") { return path }
    return ProcessFacts.home + path.dropFirst()
  }
}

#if !hasFeature(Embedded)
  extension AgentSettings: CustomReflectable {
    /// Descriptions show no secret.
    public var customMirror: Mirror {
      Mirror(
        self,
        children: ["identity": identity, "apis": apis, "relays": relays, "directory": directory])
    }
  }
#endif
