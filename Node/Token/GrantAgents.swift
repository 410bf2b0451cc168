internal import Base

/// The agents of a guest tenant that its grant names. Stored in a row of its own behind the grant's.
///
/// The names restrict only bound keys: the guest tenant's unbound keys can use any of its grants. A join request grants the
/// channel while it waits, and a Welcome makes that grant last. Once a request was refused or has expired, a later Welcome does
/// not restore the grant, and the guest needs a new invitation.
struct GrantAgents: Equatable {
  struct Agent: Equatable {
    var name: String
    /// It may answer the channel's join requests.
    var isAdmin: Bool
  }

  /// The grant is for every agent of the tenant, and outlasts the named ones: an operator or an older node gave it.
  var isTenantWide = true
  /// In the order of their first grant. Names are compared by bytes, as MLS compares credentials.
  private(set) var list: [Agent] = []

  /// Of a grant that has no row of agents.
  static let unrecorded = GrantAgents()

  init(isTenantWide: Bool = true) { self.isTenantWide = isTenantWide }

  subscript(_ name: String) -> Agent? { list.first { $0.name.utf8.elementsEqual(name.utf8) } }

  mutating func put(_ agent: Agent) {
    if let index = list.firstIndex(where: { $0.name.utf8.elementsEqual(agent.name.utf8) }) {
      list[index] = agent
    } else {
      list.append(agent)
    }
  }

  mutating func remove(_ name: String) { list.removeAll { $0.name.utf8.elementsEqual(name.utf8) } }

  /// Throws `conflict` when the name is new and the grant is full.
  func requireSpace(for name: String) throws(Fault) {
    let bytes = list.reduce(name.utf8.count) { $0 + $1.name.utf8.count }
    if list.count < JoinLimits.grantAgents && bytes <= JoinLimits.grantAgentBytes { return }
    if self[name] != nil { return }
    throw Fault(
      .conflict,
      "a grant names at most \(JoinLimits.grantAgents) agents, with \(JoinLimits.grantAgentBytes >> 10) KiB of names"
    )
  }

  /// `created`: the grant's. A node that does not know this row leaves it behind when it revokes the grant.
  func rowValue(created: Instant) -> [UInt8] {
    var w = ByteWriter()
    w.put(rowVersion, created, isTenantWide)
    for agent in list { w.put(agent.isAdmin, Sized(agent.name)) }
    return w.array
  }

  /// Reads what follows `created`.
  init(_ v: inout ByteReader) throws(ReadError) {
    isTenantWide = try v.get(Bool.self)
    while !v.atEnd {
      let isAdmin = try v.get(Bool.self)
      list.append(Agent(name: try v.text(), isAdmin: isAdmin))
    }
  }
}
