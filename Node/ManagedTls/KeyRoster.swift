package import Base

/// The roster lists the keys of a managed cluster's nodes, and its CAs (docs/decisions/0028-managed-certificates.md).
///
/// The roster is a state-based CRDT: every field only grows, so nodes agree in whichever order they merge. This file has the
/// decisions, and uses no cryptography, clock or I/O.
///
/// A node sends its roster, over admitted links, to each node that has not shown the same one. A merge takes the union of
/// the keys, hosts and CAs, and the latest status, loaded stage and phase. It never changes an admitted key's id or name,
/// and a node evicts any other key that claims its id. A node's key never changes, so open links outlast renewals and
/// replacements of the CA.
///
/// If two nodes propose a CA at once, all nodes trust both until the later one is `sole`. A node that joins meanwhile gets
/// its sponsor's roster, and the sponsor's next acknowledgement carries the new key, so no phase passes that node by.
package struct KeyRoster: Sendable, Equatable {
  /// A merge keeps the later status.
  package enum Status: UInt8, Sendable {
    case admitted
    /// The node has another key now, after a lost disk or a restore.
    case replaced
    case evicted
  }

  /// A CA enters a phase once every admitted member has loaded the phase before it.
  package enum Phase: UInt8, Sendable {
    /// Nodes accept the CA's certificates.
    case trusted
    /// Nodes show the CA's certificates.
    case signing
    /// Nodes have dropped all earlier CAs.
    case sole
  }

  /// A stage names a CA and its phase. Fingerprints order the CAs that two nodes have proposed at once.
  package struct Stage: Sendable, Hashable, Comparable {
    package var generation: UInt32 = 0
    package var fingerprint: [UInt8] = []
    package var phase: Phase = .trusted

    package static func < (a: Stage, b: Stage) -> Bool {
      if a.generation != b.generation { return a.generation < b.generation }
      if a.fingerprint == b.fingerprint { return a.phase.rawValue < b.phase.rawValue }
      return a.fingerprint.lexicographicallyPrecedes(b.fingerprint)
    }
  }

  /// A member is one key of a node.
  package struct Member: Sendable, Equatable {
    /// The key is named by `Certificate.keyFingerprint`.
    package var key: [UInt8]
    package var node: NodeID
    package var name: String
    /// The hosts are sorted.
    package var hosts: [String]
    package var status: Status = .admitted
    /// The rank is the roster's size at the admission.
    var rank: UInt32 = 0
    /// The node's handshakes have reached this stage. Only the node itself raises it.
    var loaded: Stage = Stage()

    init(unchecked key: [UInt8], node: NodeID, name: String, hosts: [String]) {
      self.key = key
      self.node = node
      self.name = name
      self.hosts = Set(hosts).sorted()
    }
  }

  struct CA: Sendable, Equatable {
    var stage: Stage
    /// The key's maker knew this many evictions. Those nodes never get the key, as it travels only with their evictions.
    var evictions: UInt32
    /// The certificate is DER, and the key PEM.
    var certificate: [UInt8] = []
    var key: [UInt8] = []
    /// The bridges are this CA signed by its predecessor, that one signed by its own, and so on.
    var bridges: [[UInt8]] = []
  }

  package static let defaultLife: Interval = .seconds(30 * 86_400)
  package static let lives: ClosedRange<Interval> = .minutes(3)...Interval.seconds(365 * 86_400)
  /// A longer roster is neither read nor written.
  package static let maximumBytes: Int = 1 << 20
  /// Admissions are refused at this many keys, former ones included.
  static let maximumMembers: Int = 2 * Limits.ringNodes
  /// A member's further hosts are refused.
  static let maximumHosts: Int = 16
  /// Older bridges are dropped, so that the edge's chain stays short.
  package static let maximumBridges: Int = 6
  /// A roster that is more generations ahead is refused, so that no node can use up their numbers.
  static let maximumLead: Int = 16

  package let cluster: String
  package let certificateLife: Interval
  /// The members are sorted by their keys, and none is ever removed.
  package internal(set) var members: [Member]
  /// The CAs are sorted by their stages. The first one, and no other, is in the phase `sole`.
  var caList: [CA]

  // MARK: members

  package var admitted: [Member] { members.filter { $0.status == .admitted } }
  package var evictions: Int { members.count { $0.status == .evicted } }

  /// No key of these nodes is admitted, and one was evicted.
  package var evictedNodes: Set<NodeID> {
    Set(members.filter { $0.status == .evicted }.map(\.node)).subtracting(admitted.map(\.node))
  }

  /// Returns whether this roster refuses every key that the other one has evicted.
  package func hasEvictions(of other: KeyRoster) -> Bool {
    other.members.allSatisfy { $0.status != .evicted || member(key: $0.key)?.status == .evicted }
  }

  package func member(key: [UInt8]) -> Member? { members.first { $0.key == key } }

  package func admits(key: [UInt8], node: NodeID) -> Bool {
    members.contains { $0.node == node && $0.key == key && $0.status == .admitted }
  }

  /// Returns whether any key of the node is admitted.
  package func admits(node: NodeID) -> Bool {
    members.contains { $0.node == node && $0.status == .admitted }
  }

  /// Adds a key. With `replacing`, the key takes the place of those that have its node's name or id.
  package mutating func admit(_ new: Member, replacing: Bool = false) throws(Fault) {
    if let known = member(key: new.key) {
      guard known.status == .admitted else {
        throw Fault(
          .forbidden, "the key of \(known.name) was \(known.status): join with an empty directory")
      }
      guard known.node == new.node, known.name == new.name else {
        throw Fault(.conflict, "the key belongs to node \(known.name) (\(known.node))")
      }
      return try add(hosts: new.hosts, to: new.key)
    }
    guard members.count < Self.maximumMembers else {
      throw Fault(.quotaExceeded, "the roster is full: it has \(members.count) keys")
    }
    for (at, old) in members.enumerated()
    where old.status == .admitted && (old.node == new.node || old.name == new.name) {
      guard replacing else {
        throw Fault(.conflict, "cluster \(cluster) already has node \(old.name) (\(old.node))")
      }
      members[at].status = .replaced
    }
    var entry: Member = new
    entry.rank = UInt32(members.count)
    members.append(entry)
    sort()
  }

  /// Evicts every key of the nodes with this name or id. A node cannot evict itself.
  package mutating func evict(_ nameOrID: String, at own: NodeID) throws(Fault) {
    let found: [Int] = members.indices.filter {
      members[$0].name.utf8.elementsEqual(nameOrID.utf8) || members[$0].node.description == nameOrID
    }
    if found.isEmpty { throw Fault(.notFound, "no node \(nameOrID) in cluster \(cluster)") }
    if found.allSatisfy({ members[$0].node == own }) {
      throw Fault(.conflict, "\(nameOrID) cannot evict itself: run the command on another node")
    }
    for at in found where members[at].node != own { members[at].status = .evicted }
  }

  /// Takes a new key back if another node has admitted a machine of the same name meanwhile, and returns whether it has. Both
  /// sponsors decide alike: a node that is `inRing` keeps the name, and otherwise the lower key does.
  package mutating func withdrawIfNameIsTaken(_ new: Member, inRing: Set<NodeID>) -> Bool {
    let isTaken: Bool = admitted.contains { rival in
      rival.name == new.name && rival.node != new.node
        && (inRing.contains(rival.node) || rival.key.lexicographicallyPrecedes(new.key))
    }
    guard isTaken, !inRing.contains(new.node),
      let at = members.firstIndex(where: { $0.key == new.key })
    else { return false }
    if members[at].status == .admitted { members[at].status = .replaced }
    return true
  }

  mutating func add(hosts: [String], to key: [UInt8]) throws(Fault) {
    guard let at = members.firstIndex(where: { $0.key == key }) else { return }
    let all: [String] = Set(members[at].hosts + hosts).sorted()
    guard all.count <= Self.maximumHosts else {
      throw Fault(.usage, "a node has at most \(Self.maximumHosts) hosts")
    }
    members[at].hosts = all
  }

  /// Returns a node's own hosts, and then all others' from the oldest on. An agent verifies every node by the host that it was
  /// given, which may be that of a former member.
  func edgeHosts(of own: Member) -> [String] {
    var seen: Set<String> = []
    let all: [String] = own.hosts + members.sorted { $0.rank < $1.rank }.flatMap(\.hosts)
    return Array(all.filter { seen.insert($0).inserted }.prefix(Limits.certificateHosts))
  }

  // MARK: CAs

  /// The newest CA is the only one that advances.
  var newest: CA { caList[caList.count - 1] }
  var signer: CA { caList.last { $0.stage.phase != .trusted } ?? caList[0] }

  package var stage: Stage { newest.stage }
  /// The fingerprint is that of the CA which signs now.
  package var caFingerprint: [UInt8] { signer.stage.fingerprint }
  /// The awaited members have yet to load the current stage.
  package var awaited: [Member] { admitted.filter { $0.loaded < stage } }
  /// A replacement lasts until no member trusts an earlier CA. A member that has loaded nothing has joined later.
  package var isReplacingCA: Bool {
    caList.count > 1 || awaited.contains { $0.loaded != Stage() }
  }
  /// An evicted node may have the newest CA's key.
  package var isCAExposed: Bool { evictions > newest.evictions }

  /// Begins a replacement with a CA of the next generation.
  mutating func propose(_ next: CA) {
    caList.append(next)
    sort()
  }

  /// Records that a node's handshakes follow `loaded`, and begins the next phase when no member is awaited.
  package mutating func acknowledge(_ loaded: Stage, by key: [UInt8]) {
    guard let at = members.firstIndex(where: { $0.key == key }) else { return }
    members[at].loaded = max(members[at].loaded, loaded)
    let own: Member = members[at]
    // A stolen node may have hidden a key under this node's id, where no operator could tell the two apart.
    for (other, twin) in members.enumerated()
    where other != at && own.status == .admitted && twin.status == .admitted
      && twin.node == own.node
    {
      members[other].status = .evicted
    }
    guard awaited.isEmpty, let next = Phase(rawValue: stage.phase.rawValue + 1) else { return }
    caList[caList.count - 1].stage.phase = next
    sort()
  }

  // MARK: merging

  /// Adds all that another node knows. The sender is checked here too, as its request may have waited behind its eviction.
  package mutating func merge(_ other: KeyRoster, from sender: NodeID) throws(Fault) {
    guard admits(node: sender) else {
      throw Fault(.forbidden, "node \(sender) is not in the roster")
    }
    guard other.cluster == cluster, other.certificateLife == certificateLife else {
      throw Fault(.conflict, "the roster of node \(sender) belongs to another cluster")
    }
    guard Int(other.stage.generation) <= Int(stage.generation) + Self.maximumLead else {
      throw Fault(.conflict, "the CA of node \(sender) skips generations")
    }
    let keyed: [([UInt8], Member)] = (members + other.members).map { ($0.key, $0) }
    members = Array(Dictionary(keyed, uniquingKeysWith: Self.merged).values)
    let named: [(Stage, CA)] = (caList + other.caList).map {
      (Stage(generation: $0.stage.generation, fingerprint: $0.stage.fingerprint), $0)
    }
    caList = Array(Dictionary(named) { $0.stage < $1.stage ? $1 : $0 }.values)
    sort()
  }

  /// Merges the rosters that a starting node has asked for. A stolen node may answer that it has evicted all the others, so the
  /// senders that the fewest answers evict come first, and those that are evicted by then are ignored.
  package mutating func merge(answers: [NodeID: KeyRoster]) {
    let accused: [NodeID] = answers.values.flatMap(\.evictedNodes)
    let order: [(accusers: Int, sender: NodeID)] = answers.keys.map { sender in
      (accused.count { $0 == sender }, sender)
    }
    for (_, sender) in order.sorted(by: <) {
      if let answer = answers[sender] { try? merge(answer, from: sender) }
    }
  }

  private static func merged(_ a: Member, _ b: Member) -> Member {
    let status: Status = a.status.rawValue < b.status.rawValue ? b.status : a.status
    // No other node can change the id or name of a key that is admitted here.
    var member: Member = status != .admitted && (a.node, a.name) < (b.node, b.name) ? b : a
    member.status = status
    member.rank = min(a.rank, b.rank)
    member.loaded = max(a.loaded, b.loaded)
    member.hosts = Array(Set(a.hosts + b.hosts).sorted().prefix(maximumHosts))
    return member
  }

  /// Restores the order of both lists, and drops the CAs that a sole one has replaced.
  mutating func sort() {
    members.sort { $0.key.lexicographicallyPrecedes($1.key) }
    caList.sort { $0.stage < $1.stage }
    caList.removeFirst(caList.lastIndex { $0.stage.phase == .sole } ?? 0)
  }
}
