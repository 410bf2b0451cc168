public import Base

extension NodeSettings {
  /// The settings of a node that belongs to a cluster.
  public struct Cluster: Sendable, Equatable {
    /// Where other nodes reach this one; port 0 picks a free one.
    public var listen: HostPort
    /// The address that other nodes are told; nil: `listen`.
    public var advertise: HostPort?
    public var seeds: [HostPort]
    /// The number of nodes that elect one to bootstrap the cluster; 0: a node without seeds does it.
    public var expect: Int
    public var zone: String
    public var region: String
    /// 0: owns no slots.
    public var weight: Int
    /// The directory with the files that `posthouse tls issue` wrote.
    public var certDir: String
    public var profile: Profile
    public var metadata: MetadataStorage
    /// How long a node without a map and without seeds waits for others that know it, before it founds a cluster.
    public var foundAfter: Interval
    /// The pause between two scrubs; 0: there are none.
    public var scrubInterval: Interval
    /// Other nodes get copies of this node's slots.
    public var replicates: Bool
    /// Writes are answered once a majority of the copies has them.
    public var waitsForQuorum: Bool
    /// The silence of an owner after which this node votes for a failover; 0: never.
    public var failoverAfter: Interval
    /// Connections to a node that does not answer directly go through a third node.
    public var detours: Bool
    /// False: this node gives the ring no first private slots, so that version 0.3.0 can still read it.
    public var allowsPrivateSlots: Bool
  }
  /// How far nodes are from each other.
  public enum Profile: String, Sendable { case local, lan, wan }
}

extension NodeSettings.Cluster {
  /// nil: no cluster.
  init?(_ s: Settings) throws(Fault) {
    guard let listen = s.address("cluster.listen") else { return nil }
    self.listen = listen
    if let given = s.address("cluster.advertise") {
      advertise = try s.dialable(given, "cluster.advertise")
    }
    expect = Int(s.integer("cluster.expect"))
    seeds = []
    if case .list(let texts) = s["cluster.seeds"].value {
      for text in texts where !text.isEmpty {
        guard let seed = HostPort(text) else {
          throw Fault(.badSetting, "cluster.seeds: \(text) is not HOST:PORT")
        }
        seeds.append(seed)
      }
    }
    zone = s.text("cluster.zone")
    region = s.text("cluster.region")
    weight = Int(s.integer("cluster.weight"))
    metadata = try NodeSettings.MetadataStorage(s)
    certDir = s.text("cluster.cert_dir")
    profile = NodeSettings.Profile(rawValue: s.text("cluster.profile")) ?? .lan
    scrubInterval = s.duration("cluster.scrub_interval")
    replicates = s.flag("cluster.copies")
    waitsForQuorum = replicates && s.flag("cluster.majority")
    allowsPrivateSlots = s.flag("cluster.private_slots")
    detours = s.flag("cluster.detours")
    failoverAfter = s.duration("cluster.failover_after")
    if profile == .wan, s["cluster.failover_after"].origin == .standard {
      failoverAfter = .milliseconds(Limits.failoverWanMilliseconds)
    }
    foundAfter = s.duration("cluster.found_after")
    if profile == .local, s["cluster.found_after"].origin == .standard {
      foundAfter = .milliseconds(Limits.clusterFoundLocalMilliseconds)
    }
    try validate()
  }

  private func validate() throws(Fault) {
    if certDir.isEmpty {
      throw Fault(
        .badSetting,
        "cluster.listen requires cluster.cert_dir: nodes know each other by certificates (posthouse tls issue)"
      )
    }
    if failoverAfter.nanoseconds > 0,
      failoverAfter < .milliseconds(Limits.failoverLeastMilliseconds)
    {
      throw Fault(
        .badSetting,
        "cluster.failover_after is at least \(Limits.failoverLeastMilliseconds)ms, or 0s for never: "
          + "an idle owner speaks only every \(Limits.replicationProbeMilliseconds) ms")
    }
    if seeds.count > Limits.memberSeeds {
      throw Fault(.badSetting, "cluster.seeds: at most \(Limits.memberSeeds)")
    }
    for (name, text) in [("zone", zone), ("region", region)]
    where text.utf8.count > Limits.nodeLabelBytes {
      throw Fault(.badSetting, "cluster.\(name) is at most \(Limits.nodeLabelBytes) bytes")
    }
    if expect > 1, seeds.isEmpty {
      throw Fault(
        .badSetting, "cluster.expect = \(expect) requires cluster.seeds that lead to all nodes")
    }
    if advertise == nil, !listen.isNumeric {
      throw Fault(
        .badSetting,
        "cluster.listen = \(listen) requires an address, not a name: a name belongs in cluster.advertise"
      )
    }
    if advertise == nil, listen.isWildcard {
      throw Fault(
        .badSetting,
        "cluster.listen = \(listen) is every address of this machine: say in cluster.advertise which one "
          + "other nodes are to use")
    }
  }
}

extension HostPort {
  /// True for the address that stands for all of this machine.
  public var isWildcard: Bool { host == "0.0.0.0" || host == "::" }

  /// True for an IP address, false for a name.
  public var isNumeric: Bool {
    if host.contains(":") {
      return host.utf8.allSatisfy {
        (0x30...0x3a).contains($0) || (0x41...0x46).contains($0) || (0x61...0x66).contains($0)
          || $0 == 0x2e
      }
    }
    let parts = host.split(separator: ".", omittingEmptySubsequences: false)
    return parts.count == 4 && parts.allSatisfy { UInt8($0) != nil }
  }
}
