public import Rights

/// The caller of a search, as far as its credential decides which skills it may call.
///
/// A guest from a peer is no viewer: it searches at its own cluster. The holder of an unbound key may name its agent in the
/// header `posthouse-agent`, to see peers' skills as that agent does.
public struct Viewer: Equatable, Sendable {
  /// The skills that a key's patterns allow. Tenants and names of a peer end in `@cluster`.
  public struct Reach: Hashable, Sendable {
    /// All skills of these tenants.
    public var tenants: Set<String>
    public var names: Set<String>

    public init(tenants: Set<String> = [], names: Set<String> = []) {
      self.tenants = tenants
      self.names = names
    }
  }

  /// A tenant of this cluster; nil: see `anyone`.
  public var tenant: String?
  /// The agent that the key is bound to.
  public var agent: String?
  /// nil: the key has no patterns.
  public var reach: Reach?
  /// The agent as policies judge it; nil: nothing proves more than its tenant.
  public var party: Party?
  /// The skills of its tenant that it may serve, and so sees whoever may call them; nil: all.
  public var skills: [NamePattern]?
  /// Only `operator` has it.
  private var seesImports = false

  public init(tenant: String?, agent: String? = nil, reach: Reach? = nil) {
    self.tenant = tenant
    self.agent = agent
    self.reach = reach
  }

  /// A caller without a credential under `--auth open`, or on the admin socket. A queue takes it for its own tenant, and no peer
  /// admits it.
  public static let anyone = Viewer(tenant: nil)

  /// An operator, who also sees all that peers export to any tenant.
  public static let `operator`: Viewer = {
    var viewer = anyone
    viewer.seesImports = true
    return viewer
  }()

  /// nil: the viewer is `anyone` or `operator`.
  var judgedParty: Party? { party ?? tenant.map { Party(tenant: $0) } }

  func mayServe(_ skill: String) -> Bool { skills?.contains { $0.matches(skill) } ?? true }

  /// A visible skill that is `limited` for its tenant has one of these labels.
  var patternLabels: [Label] {
    guard let tenant, let agent else { return [] }
    let name: [UInt8] = Array(agent.utf8.prefix(CredentialLimits.nameBytes))
    let start: [UInt8] = Array("\(tenant)/".utf8)
    let prefixes: [[UInt8]] = name.indices.map { Array(name[...$0]) + [UInt8(ascii: "*")] }
    return (prefixes + [name]).map { .admitted(start + $0) }
  }

  /// Unless a policy decides, a visible skill has one of these labels.
  var admittingLabels: [Label] {
    guard let tenant else { return seesImports ? [.local, .imported] : [.local] }
    return [.tenant(tenant), .caller(tenant), .caller("*")]
  }

  /// A visible skill has none of these labels.
  var denyingLabels: [Label] {
    guard let tenant else { return [] }
    let names = [tenant] + (agent.map { ["\(tenant)/\($0)"] } ?? [])
    return names.map { .denied(Array($0.utf8)) }
  }
}
