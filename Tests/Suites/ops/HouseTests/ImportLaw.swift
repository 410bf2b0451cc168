import Testing

/// The imports that each room may have. The compiler proves that a target imports only what the
/// manifest gives it; this proves that the manifest, and each room, keep the law.
///
/// Engines import neither Foundation, Glibc nor MLS.
@Suite("The import law", .timeLimit(.minutes(10)))
struct ImportLaw {
  /// Rooms that decide or translate: bytes and values in, values and bytes out.
  static let pure: [(room: String, may: Set<String>)] = [
    ("Base/Base", []),
    ("Proto/Codec", ["Base"]),
    (
      "Proto/Messages", ["Base", "Codec", "RegistryMessages", "TrustMessages", "WellKnownMessages"]
    ),
    ("Proto/CallRules", ["Base", "Codec", "ChannelMessages"]),
    ("Proto/Json", ["Base"]),
    ("Transport/WebSocketWire", []),
    ("Transport/P2P", ["Base", "Digest", "BaseCrypto", "Codec"]),
    (
      "Registry/SkillSearch",
      [
        "Base", "Digest", "Codec", "Json", "ChannelMessages", "SkillRecords", "SkillItems",
        "Rights",
      ]
    ),
    ("Registry/Catalogue", ["Base", "Codec", "ChannelMessages", "Registry", "SkillItems"]),
    ("Registry/SkillItems", ["Base", "Digest", "Codec", "ChannelMessages", "SkillRecords"]),
    ("Registry/Registry", ["Base", "Digest", "Codec"]),
    ("Federation/Ring", ["Base", "Digest", "Codec"]),
    ("Federation/Ownership", ["Base", "Ring"]),
    ("Federation/Replication", ["Base", "Ring"]),
    ("Federation/Metadata", ["Base", "Digest"]),
    ("Federation/Membership", ["Base", "Digest", "Codec"]),
    (
      "Federation/Gossip",
      ["Base", "Digest", "Codec", "RegistryMessages", "WellKnownMessages", "Registry"]
    ),
    ("Node/Engine", ["Base", "Digest", "Codec"]),
    ("Node/Activity", ["Base", "Json", "AdminMessages"]),
    (
      "Node/Queue",
      [
        "Base", "Digest", "Codec", "AdminMessages", "ChannelMessages", "SkillRecords", "Activity",
        "CallRules", "Rights", "CredentialMessages",
      ]
    ),
    ("Registry/SkillRecords", ["Base", "Digest", "Codec", "ChannelMessages"]),
    ("Proto/Rights", ["Base", "Digest", "BaseCrypto", "Codec", "CredentialMessages"]),
    (
      "Agent/Credentials",
      ["Base", "Digest", "BaseCrypto", "Codec", "CredentialMessages", "Rights"]
    ),
    ("Agent/Calls", ["Base", "ChannelMessages", "CallRules"]),
    (
      "Node/Console",
      [
        "Base", "Json", "AdminMessages", "Activity", "Ring", "Checks", "Trust", "TrustMessages",
        "ChannelMessages", "SkillRecords",
      ]
    ),
    ("Node/Budget", ["Base"]),
    ("Node/Monitoring", ["Base", "Engine"]),
    ("Node/Slim", ["Base", "Codec"]),
    ("Node/Trust", ["Base", "Digest", "BaseCrypto", "Codec", "Json", "TrustMessages"]),
    (
      "Node/PeerCatalog",
      ["Base", "Codec", "ChannelMessages", "TrustMessages", "SkillRecords", "SkillItems", "Rights"]
    ),
    ("Node/Token", ["Base", "Digest", "Codec", "Json", "Trust", "TrustMessages", "Rights"]),
    ("Agent/JsonSchema", ["Base", "Json", "Patterns"]),
    ("Agent/MLS", ["Base", "BaseCrypto", "MLSCrypto"]),
    ("Agent/Tasks", ["Base", "Digest", "Codec", "TaskMessages", "WellKnownMessages", "P2P"]),
  ]

  /// The only rooms in which a C library is touched.
  static let adapters: Set<String> = [
    "Base/Digest", "Base/Crypto", "Base/Report", "Base/Settings", "Base/DiskFiles", "Base/NodeLog",
    "Base/Runs", "Registry/Stemmer", "Node/Backups", "Transport/Zstd",
    "Base/Store", "Transport/Loop", "Transport/Tls", "Transport/Http", "Transport/Quic",
    "Transport/Http3", "Transport/Pipes", "Agent/MLSCrypto", "Agent/Patterns",
    "Agent/AgentStore", "Agent/AgentProcess", "Agent/AgentABI", "Agent/agentanycastd",
    "Admin/ShellProcess", "Agent/Module", "Transport/WebSocket", "Node/ManagedTls",
    "Agent/AgentTesting",
  ]

  /// Cold edges that may use FoundationEssentials (JSON, dates, files); the whole of Foundation, never.
  /// Crypto reads and writes the signing-key file, once at start and at a rotation.
  static let coldEdges: Set<String> = [
    "Base/Crypto", "Base/Settings", "Node/NodeCore", "Node/ControlPlane", "Node/Relay",
    "Node/posthoused", "Admin/Control",
    "Admin/posthouse", "Agent/AgentKit", "Agent/agentanycastd", "Agent/Sidecar",
    "Agent/AgentProcess", "Agent/AgentTesting",
  ]

  /// The hosts of a node, bottom first, each with the hosts that it may import.
  static let hosts: [(name: String, may: Set<String>)] = [
    ("SlotStore", []),
    ("NodeCore", ["SlotStore"]),
    ("PeerRpc", ["NodeCore"]),
    ("DataPlane", ["SlotStore", "NodeCore", "PeerRpc"]),
    ("QueueHost", ["NodeCore", "DataPlane"]),
    ("ControlPlane", ["SlotStore", "NodeCore", "PeerRpc", "DataPlane"]),
    ("CatalogueHost", ["SlotStore", "NodeCore", "PeerRpc", "DataPlane", "ControlPlane"]),
    (
      "Accounts",
      ["SlotStore", "NodeCore", "PeerRpc", "DataPlane", "ControlPlane", "CatalogueHost"]
    ),
    ("ReplicationHost", ["SlotStore", "NodeCore", "PeerRpc", "DataPlane", "ControlPlane"]),
    ("CatalogueApi", ["NodeCore", "DataPlane", "CatalogueHost", "Accounts"]),
    (
      "RegistryHost",
      ["SlotStore", "NodeCore", "PeerRpc", "ControlPlane", "Accounts", "CatalogueApi"]
    ),
    (
      "Operations",
      [
        "SlotStore", "NodeCore", "PeerRpc", "DataPlane", "ControlPlane", "Accounts", "RegistryHost",
        "CatalogueHost",
      ]
    ),
  ]

  static let relaySide = ["Base", "Proto", "Transport", "Registry", "Federation", "Node"]

  static var rooms: [String] {
    (relaySide + ["Agent", "Admin"]).flatMap { Repository.folders(in: $0) }
  }

  @Test("The scan sees the rooms and their imports")
  func theScanSees() throws {
    #expect(Self.rooms.contains("Node/Engine"))
    #expect(Self.rooms.contains("Base/Store"))
    #expect(
      Repository.imports(
        of: "public import Base\n@testable import struct Codec.Reader // x\n// import Q")
        == ["Base", "Codec"])
    #expect(Repository.files(under: "Node/Engine", suffix: ".swift").count > 3)
  }

  @Test("Each target of Package.swift lists exactly the targets that it imports")
  func declaredImports() throws {
    let targets = try Repository.targets()
    let names = Set(targets.map(\.name) + ["machine"])
      .union(Repository.folders(in: "Clib").map { String($0.dropFirst("Clib/".count)) })
    for target in targets {
      let sources = try Repository.files(under: target.path, suffix: ".swift").map(Repository.text)
      let imported = names.intersection(sources.flatMap(Repository.imports))
      let difference = imported.symmetricDifference(target.needs).sorted()
      #expect(difference.isEmpty, "\(target.name) imports or lists \(difference), but not both")
    }
  }

  @Test("Engines and codecs import nothing but engines' words", arguments: pure.indices)
  func pureRooms(index: Int) throws {
    let (room, may) = Self.pure[index]
    for file in Repository.files(under: room, suffix: ".swift") {
      let imports = Repository.imports(of: try Repository.text(file))
      let foreign = imports.filter { !may.contains($0) }
      #expect(foreign.isEmpty, "\(file) imports \(foreign)")
    }
  }

  @Test(
    "The client core reaches no transport, no store and no channel",
    arguments: ["CallClient", "RelayAccess", "SkillLookup"])
  func clientCore(name: String) throws {
    let reached = try Repository.targets().reached(from: name)
    #expect(reached.contains("AgentBase"))
    #expect(reached.isDisjoint(with: ["Loop", "AgentStore", "AgentProcess", "MLS"]))
  }

  @Test("A node's hosts import only the hosts below them", arguments: hosts.indices)
  func hostTargets(index: Int) throws {
    let (name, may) = Self.hosts[index]
    let forbidden = Set(Self.hosts.map(\.name) + ["Relay"]).subtracting(may)
    let files = Repository.files(under: "Node/" + name, suffix: ".swift")
    #expect(!files.isEmpty, "\(name) has no source")
    for file in files {
      let text = try Repository.text(file)
      #expect(forbidden.isDisjoint(with: Repository.imports(of: text)), "\(file)")
    }
  }

  @Test("The command line links no host of a node")
  func commandLine() throws {
    let reached = try Repository.targets().reached(from: "posthouse")
    #expect(
      reached.contains("Grpc") && reached.isDisjoint(with: Self.hosts.map(\.name) + ["Relay"]))
  }

  @Test("The command line links MLS for its skill commands alone, and the node does not link it")
  func skillCommands() throws {
    let targets = try Repository.targets()
    let encrypting: Set = ["AgentKit", "MLS", "MLSCrypto"]
    #expect(targets.reached(from: "posthouse").isSuperset(of: encrypting))
    for name in ["Control", "posthoused"] {
      let reached = targets.reached(from: name)
      #expect(reached.contains("Grpc") && reached.isDisjoint(with: encrypting), "\(name)")
    }
    let importers = targets.filter { $0.needs.contains("SkillShell") }.map(\.name)
    #expect(importers.filter { !$0.hasSuffix("Tests") } == ["posthouse"])
  }

  @Test("Only adapters import C modules and the C library")
  func cModules() throws {
    for room in Self.rooms where !Self.adapters.contains(room) {
      for file in Repository.files(under: room, suffix: ".swift") {
        for module in Repository.imports(of: try Repository.text(file)) {
          let letters = Array(module.utf8)
          let isC =
            letters.count > 1 && letters[0] == UInt8(ascii: "C")
            && (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(letters[1])
          #expect(!isC, "\(file) imports \(module)")
          let isHost =
            room == "Node/ControlPlane" || room == "Admin/Control"
            || room.hasPrefix("Node/posthoused")
            || room.hasPrefix("Admin/posthouse") || room == "Proto/protogen"
          #expect(module != "Glibc" || isHost, "\(file) imports Glibc")
        }
      }
    }
  }

  @Test("Foundation stays out; FoundationEssentials stays at cold edges")
  func foundation() throws {
    for room in Self.rooms {
      for file in Repository.files(under: room, suffix: ".swift") {
        let imports = Repository.imports(of: try Repository.text(file))
        #expect(!imports.contains("Foundation"), "\(file)")
        if imports.contains("FoundationEssentials") {
          #expect(Self.coldEdges.contains(room), "\(file)")
        }
      }
    }
  }

  @Test("No room of the relay can reach MLS: it cannot decrypt, by construction")
  func noMLS() throws {
    let targets = try Repository.targets()
    #expect(targets.count > 15, "Package.swift is not read right")
    let agentSide = Set(targets.filter { $0.path.hasPrefix("Agent/") }.map(\.name) + ["MLS"])
    for target in targets {
      guard let folder = target.path.split(separator: "/").first,
        Self.relaySide.contains(String(folder))
      else { continue }
      let forbidden = targets.reached(from: target.name).intersection(agentSide)
      #expect(forbidden.isEmpty, "\(target.name) reaches \(forbidden.sorted())")
    }
    for room in Self.rooms where !room.hasPrefix("Admin/") && !room.hasPrefix("Agent/") {
      for file in Repository.files(under: room, suffix: ".swift") {
        #expect(!Repository.imports(of: try Repository.text(file)).contains("MLS"), "\(file)")
      }
    }
  }

  @Test("Imports between rooms point down")
  func downwards() throws {
    let order = [
      "Clib", "Base", "Proto", "Transport", "Registry", "Federation", "Node", "Agent", "Admin",
    ]
    let targets = try Repository.targets()
    let folder = Dictionary(
      uniqueKeysWithValues: targets.map {
        ($0.name, String($0.path.split(separator: "/").first ?? ""))
      })
    for target in targets {
      guard let place = order.firstIndex(of: folder[target.name] ?? "") else { continue }
      for need in target.needs {
        guard let other = order.firstIndex(of: folder[need] ?? "Clib") else {
          Issue.record("\(target.name) needs \(need), which is above it")
          continue
        }
        #expect(other <= place, "\(target.name) needs \(need), which is above it")
      }
    }
  }
}
