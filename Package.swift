// swift-tools-version: 6.2
import PackageDescription

// Settings for every room. `strict` adds the memory-safety check: all rooms but the adapters.
let common: [SwiftSetting] = [
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("InternalImportsByDefault"),
  .enableUpcomingFeature("MemberImportVisibility"),
  .treatAllWarnings(as: .error),
  // The suites run against the release build, so that `make test` builds once and tests the code that ships.
  .unsafeFlags(
    ["-enforce-exclusivity=unchecked", "-enable-testing"], .when(configuration: .release)),
]
let strict: [SwiftSetting] = common + [.strictMemorySafety()]

/// For cold code, which runs once or for an operator: it compiles five times as fast (docs/contributing/building.md).
let unoptimised: [SwiftSetting] = [.unsafeFlags(["-Onone"])]

/// A room: pure or cold code that never touches a C library.
func room(
  _ name: String, _ path: String, _ needs: [Target.Dependency] = [], cold: Bool = false,
  embedding: [String] = []
) -> Target {
  .target(
    name: name, dependencies: needs, path: path, resources: embedding.map { .embedInCode($0) },
    swiftSettings: strict + (cold ? unoptimised : []))
}

/// An adapter: the only kind of room that imports a C library.
func adapter(
  _ name: String, _ path: String, _ needs: [Target.Dependency], cold: Bool = false
) -> Target {
  .target(
    name: name, dependencies: needs, path: path, swiftSettings: common + (cold ? unoptimised : []))
}

func program(
  _ name: String, _ path: String, _ needs: [Target.Dependency], cold: Bool = false,
  excluding: [String] = []
) -> Target {
  .executableTarget(
    name: name, dependencies: needs + ["CArguments"], path: path, exclude: excluding,
    swiftSettings: common + (cold ? unoptimised : []))
}

/// A suite is never optimised: that would take longer than its run.
func suite(
  _ name: String, _ needs: [Target.Dependency], excluding: [String] = [],
  linking: [LinkerSetting]? = nil
) -> Target {
  .testTarget(
    name: name, dependencies: needs, path: "Tests/\(name)", exclude: excluding,
    swiftSettings: common + unoptimised, linkerSettings: linking)
}

/// The commit that the programs report. ops/dev/lib.sh sets it.
let commit = Context.environment["POSTHOUSE_COMMIT"] ?? ""

/// Load programs and yardsticks in C: optimised in every build, they measure others.
let loadSettings: [CSetting] = [
  .define("_GNU_SOURCE"), .unsafeFlags(["-O2", "-Wall", "-Wextra", "-Wno-unused-parameter"]),
]

func loader(_ name: String, _ libraries: [String]) -> Target {
  .executableTarget(
    name: name, dependencies: ["measure"], path: "Tests/load/\(name)", cSettings: loadSettings,
    linkerSettings: libraries.map { .linkedLibrary($0) })
}

/// The calls that `Tests/machine` takes over in the program that links it.
let simulatedCalls = """
  RAND_bytes swift_stdlib_random clock_gettime usleep sem_post sem_clockwait sem_wait sys_thread_id
  pthread_cond_broadcast pthread_cond_timedwait pthread_cond_wait pthread_create pthread_join
  pthread_mutex_lock pthread_mutex_unlock pthread_setname_np pthread_sigmask
  close fdatasync flock poll pwrite statvfs SSL_do_handshake
  access getrusage stat sysconf
  rocksdb_close rocksdb_create_iterator_cf rocksdb_iter_destroy rocksdb_open_column_families
  SSL_set_fd sys_accept sys_close sys_connect_result sys_connect_tcp sys_epoll_create sys_epoll_ctl
  sys_epoll_wait sys_eventfd sys_listen_tcp sys_listen_unix sys_quickack sys_recv sys_send
  sys_limit_unsent sys_read_flow sys_use_bbr sys_shutdown_write sys_unacknowledged sys_wake
  """.split(whereSeparator: \.isWhitespace)

let package = Package(
  name: "posthouse",
  products: [
    // For other packages, which then load what these need and no room of the relay. Every program is a product of
    // its own name without a line here, for whoever builds this package itself.
    .library(name: "AgentKit", targets: ["AgentKit"]),
    // For tests of such packages: this one brings the relay's rooms, too.
    .library(name: "AgentTesting", targets: ["AgentTesting"]),
    .library(name: "posthouse_agent", type: .dynamic, targets: ["AgentABI"]),
    .executable(name: "protoc-gen-posthouse", targets: ["protogen"]),
  ],
  targets: [
    // Clib: module maps and shims, the reason beside every line there.
    .target(name: "CSys", path: "Clib/CSys"),
    .target(name: "CArguments", path: "Clib/CArguments"),
    .target(name: "CJanitor", path: "Clib/CJanitor"),
    .target(
      name: "CCommit", path: "Clib/CCommit",
      cSettings: [.define("POSTHOUSE_COMMIT", to: "\"\(commit)\"")]),
    .systemLibrary(
      name: "CDigest", path: "Clib/CDigest", providers: [.apt(["libxxhash-dev", "libisal-dev"])]),
    .systemLibrary(
      name: "CLibssl", path: "Clib/CLibssl", pkgConfig: "openssl",
      providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
      name: "CNghttp2", path: "Clib/CNghttp2", pkgConfig: "libnghttp2",
      providers: [.apt(["libnghttp2-dev"])]),
    .systemLibrary(
      name: "CNghttp3", path: "Clib/CNghttp3", pkgConfig: "libnghttp3",
      providers: [.apt(["libnghttp3-dev"])]),
    .systemLibrary(
      name: "CNgtcp2", path: "Clib/CNgtcp2", pkgConfig: "libngtcp2_crypto_gnutls",
      providers: [.apt(["libngtcp2-dev", "libngtcp2-crypto-gnutls-dev", "libgnutls28-dev"])]),
    .systemLibrary(
      name: "CRocksDB", path: "Clib/CRocksDB", pkgConfig: "rocksdb",
      providers: [.apt(["librocksdb-dev"])]),
    .target(
      name: "CRocksCrc", path: "Clib/CRocksCrc", linkerSettings: [.linkedLibrary("isal")]),
    .target(
      name: "CRocksReads", path: "Clib/CRocksReads", cxxSettings: [.unsafeFlags(["-std=c++17"])],
      linkerSettings: [.linkedLibrary("rocksdb")]),
    .systemLibrary(name: "CStemmer", path: "Clib/CStemmer", providers: [.apt(["libstemmer-dev"])]),
    .systemLibrary(name: "CZstd", path: "Clib/CZstd", providers: [.apt(["libzstd-dev"])]),
    .target(name: "CToml", path: "Clib/CToml", cxxSettings: [.unsafeFlags(["-std=c++17"])]),

    // Base: the words every room uses.
    room("Base", "Base/Base"),
    adapter("Digest", "Base/Digest", ["Base", "CDigest", "CLibssl"]),
    adapter("BaseCrypto", "Base/Crypto", ["Base", "Digest", "DiskFiles", "Report", "CLibssl"]),
    adapter("Report", "Base/Report", ["Base", "CSys"]),
    adapter("Settings", "Base/Settings", ["Base", "CToml"], cold: true),
    adapter("DiskFiles", "Base/DiskFiles", ["Base"]),
    adapter("NodeLog", "Base/NodeLog", ["Base", "Digest", "DiskFiles", "Report", "CSys"]),
    adapter("Runs", "Base/Runs", ["Base", "Digest", "DiskFiles", "Report"]),
    adapter(
      "Store", "Base/Store",
      [
        "Base", "Digest", "DiskFiles", "Report", "NodeLog", "Runs", "CRocksDB", "CRocksCrc",
        "CRocksReads",
      ]),

    // Proto: the wire.
    room("Codec", "Proto/Codec", ["Base"]),
    room("AdminMessages", "Proto/Messages/Admin", ["Codec", "TrustMessages"], cold: true),
    room("ChannelMessages", "Proto/Messages/Channel", ["Codec"]),
    room("ClusterMessages", "Proto/Messages/Cluster", ["Codec"]),
    room("CredentialMessages", "Proto/Messages/Credential", ["Codec"]),
    room("EtcdMessages", "Proto/Messages/Etcd", ["Codec"], cold: true),
    room("GrpcMessages", "Proto/Messages/Grpc", ["Base", "Codec"]),
    room("RegistryMessages", "Proto/Messages/Registry", ["Codec", "WellKnownMessages"]),
    // The relay reads SLIM's messages with `Codec` alone; these serve `posthouse path` and tests.
    room("SlimMessages", "Proto/Messages/Slim", ["Codec"], cold: true),
    room(
      "TaskMessages", "Proto/Messages/Task", ["Codec", "RegistryMessages", "WellKnownMessages"]),
    room("TrustMessages", "Proto/Messages/Trust", ["Codec"], cold: true),
    room("WellKnownMessages", "Proto/Messages/WellKnown", ["Codec"]),
    room("CallRules", "Proto/CallRules", ["Base", "Codec", "ChannelMessages"]),
    room("SessionWire", "Proto/SessionWire", ["Base", "Codec", "ChannelMessages"]),
    room(
      "Rights", "Proto/Rights", ["Base", "Digest", "BaseCrypto", "Codec", "CredentialMessages"]),
    room("Json", "Proto/Json", ["Base"]),
    program("protogen", "Proto/protogen", ["Base", "Codec"], cold: true),

    // Transport: bytes in, calls out.
    adapter("Loop", "Transport/Loop", ["Base", "Report", "CSys"]),
    adapter("Tls", "Transport/Tls", ["Base", "BaseCrypto", "Report", "Loop", "CLibssl"]),
    adapter("Http", "Transport/Http", ["Base", "Report", "Loop", "Tls", "CNghttp2", "CSys"]),
    room("Grpc", "Transport/Grpc", ["Base", "Codec", "GrpcMessages", "Report", "Loop", "Http"]),
    room("Mcp", "Transport/Mcp", ["Base", "Json", "Http"]),
    adapter("Pipes", "Transport/Pipes", ["Base", "Report"]),
    adapter("Zstd", "Transport/Zstd", ["Base", "CZstd"]),
    adapter("Quic", "Transport/Quic", ["Base", "Loop", "CNgtcp2", "CLibssl"]),
    adapter("Http3", "Transport/Http3", ["Base", "Loop", "Http", "Grpc", "Quic", "CNghttp3"]),
    room("WebSocketWire", "Transport/WebSocketWire"),
    adapter(
      "WebSocket", "Transport/WebSocket",
      ["Base", "Loop", "Http", "Grpc", "WebSocketWire", "CLibssl"]),
    room("P2P", "Transport/P2P", ["Base", "Digest", "BaseCrypto", "Codec"]),
    room("P2PHost", "Transport/P2PHost", ["Base", "BaseCrypto", "Loop", "P2P", "Quic", "Http3"]),

    // Registry: who can do what.
    adapter("Stemmer", "Registry/Stemmer", ["Base", "CStemmer"]),
    room(
      "SkillSearch", "Registry/SkillSearch",
      [
        "Base", "Digest", "Codec", "Json", "ChannelMessages", "SkillRecords", "SkillItems",
        "Rights",
      ]),
    room("Catalogue", "Registry/Catalogue", ["Registry", "SkillItems"]),
    room("SkillItems", "Registry/SkillItems", ["SkillRecords"]),
    room("Registry", "Registry/Registry", ["Base", "Digest", "Codec"]),
    room("SkillRecords", "Registry/SkillRecords", ["Base", "Digest", "Codec", "ChannelMessages"]),

    // Federation: who owns what, who is there, what relays tell each other. Pure but for Etcd; hosted by the relay.
    room("Ring", "Federation/Ring", ["Base", "Digest"]),
    room("Ownership", "Federation/Ownership", ["Base", "Ring"]),
    room("Replication", "Federation/Replication", ["Base", "Ring"]),
    room("Metadata", "Federation/Metadata", ["Base", "Digest"]),
    room(
      "Etcd", "Federation/Etcd",
      ["Base", "Codec", "ClusterMessages", "EtcdMessages", "Loop", "Http", "Grpc", "Metadata"],
      cold: true),
    room("Link", "Federation/Link", ["Base"]),
    room(
      "Gossip", "Federation/Gossip", ["Base", "RegistryMessages", "WellKnownMessages", "Registry"]),
    room("Membership", "Federation/Membership", ["Base", "Digest"]),

    // Node: the engines decide, the relay hosts them.
    room("Engine", "Node/Engine", ["Base", "Digest", "Codec"]),
    room("Activity", "Node/Activity", ["Base", "Json", "AdminMessages"], cold: true),
    room(
      "Queue", "Node/Queue",
      [
        "Base", "Digest", "Codec", "AdminMessages", "ChannelMessages", "SkillRecords", "Activity",
        "CallRules", "Rights",
      ]),
    adapter(
      "ManagedTls", "Node/ManagedTls", ["Base", "Digest", "BaseCrypto", "DiskFiles", "Report"],
      cold: true),
    adapter("Backups", "Node/Backups", ["Base", "Digest", "DiskFiles", "Json", "Store"]),
    room("Budget", "Node/Budget", ["Base"]),
    room("Monitoring", "Node/Monitoring", ["Base", "Engine"]),
    room("Slim", "Node/Slim", ["Base", "Codec"]),
    room("LinkMail", "Node/LinkMail", ["Base", "Codec", "Engine", "Link"]),
    room(
      "Trust", "Node/Trust", ["Base", "Digest", "BaseCrypto", "Codec", "Json", "TrustMessages"],
      cold: true),
    room(
      "PeerCatalog", "Node/PeerCatalog",
      ["Base", "Codec", "ChannelMessages", "TrustMessages", "SkillRecords", "SkillItems", "Rights"]),
    room("Token", "Node/Token", ["Base", "Digest", "Codec", "Json", "Trust", "Rights"]),
    room(
      "HttpApi", "Node/HttpApi", ["Base", "Report", "Settings", "Json", "Loop", "Http", "Token"]),
    room("Checks", "Node/Checks", ["Base", "Report", "AdminMessages"], cold: true),
    room(
      "Console", "Node/Console",
      [
        "Base", "Json", "AdminMessages", "Activity", "Ring", "Checks", "Trust", "ChannelMessages",
        "SkillRecords",
      ],
      cold: true,
      embedding: [
        "page/index.html", "page/style.css", "page/icon.svg", "page/main.js", "page/dom.js",
        "page/views.js", "page/charts.js", "page/format.js", "page/feed.js", "page/plot.js",
        "page/catalogue.js", "page/skill.js", "page/calls.js",
      ]),
    room(
      "SlotStore", "Node/SlotStore",
      [
        "Base", "Digest", "BaseCrypto", "Store", "Codec", "ClusterMessages", "Ring", "Ownership",
        "Engine", "Token",
      ]),
    room(
      "NodeCore", "Node/NodeCore",
      [
        "Base", "Digest", "BaseCrypto", "Report", "Settings", "Store", "Codec", "AdminMessages",
        "Loop", "Http", "Ring", "Engine", "Token", "SlotStore", "Budget",
      ]),
    room(
      "PeerRpc", "Node/PeerRpc",
      [
        "ClusterMessages", "Tls", "Http", "Grpc", "Link", "Membership", "NodeCore", "Zstd",
      ]),
    room(
      "DataPlane", "Node/DataPlane",
      [
        "Digest", "BaseCrypto", "ChannelMessages", "Tls", "Http", "Grpc", "Ownership", "Link",
        "Engine", "Queue", "Slim", "LinkMail", "Token", "SlotStore", "NodeCore", "PeerRpc",
        "SessionWire",
      ]),
    room(
      "QueueHost", "Node/QueueHost",
      [
        "Digest", "BaseCrypto", "ChannelMessages", "Grpc", "Ownership", "Engine", "Queue",
        "NodeCore", "DataPlane", "SessionWire", "Replication",
      ]),
    room(
      "ControlPlane", "Node/ControlPlane",
      [
        "ManagedTls",
        "Digest", "BaseCrypto", "DiskFiles", "AdminMessages", "ClusterMessages", "Tls", "Http",
        "Grpc", "Pipes", "Replication", "Metadata", "Etcd", "Membership", "Engine", "Token",
        "SlotStore", "NodeCore", "PeerRpc", "DataPlane",
      ]),
    room(
      "CatalogueHost", "Node/CatalogueHost",
      [
        "Catalogue", "SkillSearch", "Stemmer", "Gossip", "NodeCore", "PeerRpc", "DataPlane",
        "ControlPlane",
      ]),
    room(
      "Accounts", "Node/Accounts",
      [
        "Digest", "BaseCrypto", "AdminMessages", "ClusterMessages", "Grpc", "Ownership", "Engine",
        "Token", "HttpApi", "SlotStore", "NodeCore", "PeerRpc", "DataPlane", "ControlPlane",
        "ChannelMessages", "PeerCatalog", "CatalogueHost",
      ]),
    room("CatalogueApi", "Node/CatalogueApi", ["HttpApi", "Accounts", "CatalogueHost"]),
    room(
      "RegistryHost", "Node/RegistryHost",
      [
        "Digest", "BaseCrypto", "AdminMessages", "RegistryMessages", "WellKnownMessages", "Json",
        "Tls", "Http", "Grpc", "Mcp", "P2P", "P2PHost", "Registry", "Gossip", "Token", "HttpApi",
        "SlotStore", "NodeCore", "PeerRpc", "ControlPlane", "Accounts",
      ]),
    room(
      "ReplicationHost", "Node/ReplicationHost",
      [
        "Digest", "BaseCrypto", "AdminMessages", "ClusterMessages", "Ownership", "Replication",
        "Etcd", "Engine", "LinkMail", "Token", "SlotStore", "NodeCore", "PeerRpc", "DataPlane",
        "ControlPlane", "DiskFiles",
      ]),
    room(
      "Operations", "Node/Operations",
      [
        "Digest", "BaseCrypto", "AdminMessages", "ClusterMessages", "Json", "Http", "Grpc",
        "ChannelMessages", "Membership", "Engine", "Queue", "Token", "HttpApi", "Checks", "Console",
        "SlotStore", "NodeCore", "PeerRpc", "DataPlane", "ControlPlane", "Accounts", "RegistryHost",
        "Activity",
        "Monitoring", "Backups",
        "CatalogueHost", "SkillSearch",
      ]),
    room(
      "Relay", "Node/Relay",
      [
        "Base", "BaseCrypto", "Report", "Settings", "AdminMessages", "ChannelMessages",
        "GrpcMessages", "RegistryMessages", "SlimMessages", "Tls", "Http", "Grpc", "Quic", "Http3",
        "Registry", "Replication", "Membership", "Engine", "Token", "SlotStore", "NodeCore",
        "PeerRpc", "DataPlane", "ControlPlane", "Accounts", "RegistryHost", "ReplicationHost",
        "Operations", "Queue", "QueueHost", "CatalogueHost", "CatalogueApi", "WebSocket",
      ]),
    program(
      "posthoused", "Node/posthoused",
      ["Base", "BaseCrypto", "Report", "Settings", "NodeCore", "Relay", "CCommit"], cold: true),

    // Admin: what operators type.
    room(
      "Control", "Admin/Control",
      [
        "Backups",
        "Base", "BaseCrypto", "Report", "Settings", "Codec", "AdminMessages", "ChannelMessages",
        "GrpcMessages", "SlimMessages", "Loop", "Tls", "Grpc", "Http", "Json", "Store", "Checks",
        "Pipes", "Trust", "Digest", "Credentials", "Activity", "WebSocket", "ManagedTls",
      ], cold: true),
    .systemLibrary(name: "CProcess", path: "Clib/CProcess"),
    adapter("ShellProcess", "Admin/ShellProcess", ["Base", "Report", "CProcess"], cold: true),
    room("SkillShell", "Admin/SkillShell", ["Control", "ShellProcess", "AgentKit"], cold: true),
    program("posthouse", "Admin/posthouse", ["Control", "SkillShell", "CCommit"], cold: true),

    // Agent: the side that encrypts. No room of the relay can reach it.
    .systemLibrary(
      name: "CLibcrypto", path: "Clib/CLibcrypto", pkgConfig: "libcrypto",
      providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
      name: "CSodium", path: "Clib/CSodium", pkgConfig: "libsodium",
      providers: [.apt(["libsodium-dev"])]),
    adapter("MLSCrypto", "Agent/MLSCrypto", ["BaseCrypto", "CLibcrypto", "CSodium"]),
    room("MLS", "Agent/MLS", ["Base", "BaseCrypto", "MLSCrypto"]),
    .systemLibrary(
      name: "CSqlite", path: "Clib/CSqlite", pkgConfig: "sqlite3",
      providers: [.apt(["libsqlite3-dev"])]),
    adapter(
      "AgentStore", "Agent/AgentStore", ["AgentBase", "MLSCrypto", "Report", "CSqlite"]),
    .systemLibrary(name: "CPcre2", path: "Clib/CPcre2", providers: [.apt(["libpcre2-dev"])]),
    adapter("Patterns", "Agent/Patterns", ["CPcre2"]),
    room("JsonSchema", "Agent/JsonSchema", ["Base", "Json", "Patterns"]),
    adapter("AgentProcess", "Agent/AgentProcess", ["Report"]),
    room("Credentials", "Agent/Credentials", ["Rights"]),
    room("Calls", "Agent/Calls", ["Base", "ChannelMessages", "CallRules"]),
    room("AgentBase", "Agent/AgentBase", ["Base", "BaseCrypto", "Report", "Credentials"]),
    room(
      "CallCrypto", "Agent/CallCrypto",
      ["AgentBase", "Report", "MLSCrypto", "Credentials", "Json", "SkillRecords"]),
    room("CallClient", "Agent/CallClient", ["CallCrypto", "Calls", "SessionWire"]),
    room(
      "RelayAccess", "Agent/RelayAccess",
      ["AgentBase", "Report", "Json", "ChannelMessages", "GrpcMessages", "Credentials"]),
    room(
      "SkillLookup", "Agent/SkillLookup", ["RelayAccess", "CallCrypto", "RegistryMessages", "P2P"]),
    room(
      "AgentSetup", "Agent/AgentSetup", ["RelayAccess", "CallCrypto", "Calls", "AgentProcess"]),
    adapter(
      "PortWire", "Agent/PortWire", ["AgentSetup", "CallClient", "SkillLookup", "JsonSchema"]),
    adapter("SocketNetwork", "Agent/SocketNetwork", ["RelayAccess", "WebSocket"]),
    adapter("AgentHost", "Agent/AgentHost", ["RelayAccess", "Tls", "Http3", "WebSocket"]),
    adapter("AgentChannels", "Agent/AgentChannels", ["CallCrypto", "MLS", "AgentStore"]),
    adapter(
      "AgentKit", "Agent/AgentKit",
      [
        "CallClient", "AgentChannels", "SkillLookup", "AgentHost", "AgentSetup",
        "Base", "BaseCrypto", "Report", "Codec", "Json", "ChannelMessages", "GrpcMessages",
        "RegistryMessages", "WellKnownMessages", "Loop", "Tls", "Http", "Grpc", "Http3", "P2P",
        "MLSCrypto", "MLS", "AgentStore", "AgentProcess", "Credentials", "SkillRecords",
        "JsonSchema",
      ]),

    room(
      "Sidecar", "Agent/Sidecar",
      [
        "Base", "Digest", "BaseCrypto", "Report", "Settings", "Codec", "GrpcMessages",
        "RegistryMessages", "TaskMessages", "WellKnownMessages", "Loop", "Http", "Grpc", "P2P",
        "Tls", "P2PHost", "AgentStore", "AgentKit", "Tasks", "Json", "Mcp", "Pipes",
      ]),
    program(
      "agentanycastd", "Agent/agentanycastd",
      ["Base", "Report", "Loop", "Pipes", "Sidecar", "CCommit", "CJanitor"], cold: true),
    adapter("AgentABI", "Agent/AgentABI", ["AgentKit", "CSys", "PortWire"]),
    room(
      "Tasks", "Agent/Tasks",
      ["Base", "Digest", "Codec", "TaskMessages", "WellKnownMessages", "P2P"]),
    room(
      "AgentTesting", "Agent/AgentTesting",
      [
        "Base", "Report", "Settings", "AdminMessages", "Loop", "Grpc", "NodeCore", "Relay",
        "AgentKit",
      ], cold: true),

    // `swift build` takes one product at a time, and would leave a core idle at the end of each.
    .target(
      name: "Shipped", dependencies: ["posthoused", "posthouse", "agentanycastd"],
      path: "ops/dev/Shipped"),

    // Tests: suites, and the programs that prove promises. They may import whatever their dependencies do.
    room(
      "TestMessages", "Tests/TestMessages",
      [
        "AdminMessages", "ChannelMessages", "ClusterMessages", "EtcdMessages", "GrpcMessages",
        "SlimMessages", "TaskMessages", "CredentialMessages",
      ], cold: true),
    room("Seeded", "Tests/Seeded"),
    adapter("TestPorts", "Tests/TestPorts", []),
    adapter("TestKit", "Tests/TestKit", ["Store", "Engine", "Token", "Gossip", "Tasks", "Seeded"]),
    adapter("AgentSim", "Tests/AgentSim", ["AgentKit", "TestKit"], cold: true),
    suite("BaseTests", ["BaseCrypto", "Report", "Settings"]),
    suite("ProtoTests", ["TestMessages", "TestKit"], excluding: ["differential.py"]),
    suite("TransportTests", ["Pipes", "Http3", "WebSocket", "TestPorts"]),
    suite("SessionTests", ["SessionWire", "Seeded"]),
    suite("McpTests", ["Mcp"]),
    suite("QuicTests", ["Quic"]),
    suite("P2PTests", ["P2PHost", "Seeded", "TestPorts"]),
    suite("LinkMailTests", ["LinkMail", "TestKit"]),
    suite("LinkTests", ["Link", "Seeded"]),
    suite("RingTests", ["Ownership", "Seeded"], excluding: ["transcripts"]),
    suite("ReplicationTests", ["Replication", "Seeded"]),
    suite("MetadataTests", ["Metadata", "Etcd", "Seeded"]),
    suite("MembershipTests", ["Membership", "Seeded"], excluding: ["transcripts"]),
    // RocksDB must find the `pread` of ReadFault.swift, which gold does not export by itself.
    suite(
      "StoreTests", ["TestKit"],
      linking: [.unsafeFlags(["-Xlinker", "--export-dynamic-symbol=pread"])]),
    suite("EngineTests", ["TestKit"]),
    suite("ManagedTlsTests", ["ManagedTls", "Seeded"]),
    suite("BudgetTests", ["Budget"]),
    suite("MonitoringTests", ["Monitoring"]),
    suite("SlimTests", ["Slim", "Seeded"]),
    suite("TokenTests", ["PeerCatalog", "TestKit"]),
    suite("RelayTests", ["TestMessages", "Relay", "TestKit"]),
    suite("RegistryTests", ["Registry", "Seeded"]),
    suite("CatalogueTests", ["CatalogueApi", "SkillSearch", "Stemmer", "SkillRecords", "TestKit"]),
    suite("AdminTests", ["SkillShell", "TestKit"]),
    suite("ConsoleTests", ["Console", "SkillSearch"]),
    room("CatalogueSim", "Tests/CatalogueSim", ["Catalogue", "Gossip", "Seeded"]),
    suite("GossipTests", ["TestKit", "CatalogueSim"]),
    suite("MLSTests", ["MLS"]),
    adapter("CallVectors", "Tests/CallVectors", ["CallClient"], cold: true),
    suite("AgentTests", ["CallVectors", "SocketNetwork", "AgentTesting", "AgentSim", "AgentABI"]),
    room("CallSim", "Tests/CallSim", ["CallClient", "RelayAccess", "Seeded"]),
    room("QueueSim", "Tests/QueueSim", ["Queue", "CallSim"]),
    suite("QueueTests", ["QueueSim"]),
    suite("TasksTests", ["TestKit"]),
    suite("SidecarTests", ["Sidecar"]),
    program("example07", "examples/07_swift/Sources/talk", ["AgentKit"], cold: true),
    program("mlspeer", "Tests/mlspeer", ["MLS"]),
    program("agentproof", "Tests/agentproof", ["AgentKit"], cold: true),
    program("mlsbench", "Tests/mlsbench", ["MLS"]),
    program("agentbench", "Tests/agentbench", ["AgentKit"]),
    suite("HouseTests", ["Base"]),
    program("simulate", "Tests/simulate", ["AgentSim", "QueueSim", "CatalogueSim"]),
    .target(
      name: "machine", dependencies: ["CSys"], path: "Tests/machine", cSettings: loadSettings,
      linkerSettings: [.unsafeFlags(simulatedCalls.flatMap { ["-Xlinker", "--wrap=\($0)"] })]),
    program("simnodes", "Tests/simnodes", ["CallSim", "AgentHost", "Relay", "TestKit", "machine"]),
    program(
      "bench", "Tests/bench", ["TestKit"], cold: true,
      excluding: [
        "agent_peer.js", "agent_peer.py", "agent_scale.py", "mls_peer.py",
        "regions.py", "search_peer.py",
      ]),
    program("searchbench", "Tests/searchbench", ["Report", "SkillSearch", "Stemmer"]),
    loader("loadgen", ["nghttp2"]),
    loader("slimbench", ["crypto"]),
    loader("limitgrpc", ["nghttp2"]),
    loader("registryload", ["nghttp2"]),
    loader("limitlog", ["rocksdb"]),
    .target(name: "measure", path: "Tests/load/measure", cSettings: loadSettings),
    program("grpcpeer", "Tests/grpcpeer", ["TestMessages", "Http3"]),
    program("httpload", "Tests/httpload", ["ChannelMessages", "Http3"]),
    program("taskload", "Tests/taskload", ["TaskMessages", "Grpc"]),
    program("p2ppeer", "Tests/p2ppeer", ["P2PHost"]),
    program(
      "fuzz", "Tests/fuzz",
      [
        "Settings", "TestMessages", "Registry", "LinkMail", "Membership", "SlotStore", "AgentKit",
        "Tasks", "Mcp", "Seeded", "SocketNetwork", "SessionWire", "CallVectors", "PortWire",
        "QueueSim", "ManagedTls",
      ]),
  ],
  swiftLanguageModes: [.v6],
  cLanguageStandard: .gnu11,
  cxxLanguageStandard: .cxx17
)

/// Returns the name, and those of all targets that it depends on.
@MainActor func reach(_ name: String) -> [String] {
  var needed = [name]
  for index in sequence(first: 0, next: { $0 + 1 < needed.count ? $0 + 1 : nil }) {
    for case .byNameItem(let other, _) in package.targets.first(where: { $0.name == needed[index] }
    )?.dependencies ?? []
    where !needed.contains(other) { needed.append(other) }
  }
  return needed
}

// SwiftPM compiles a target again only when a direct dependency has changed, but its code has the layouts of indirect ones too.
for (target, needed) in package.targets.map({ ($0, reach($0.name)) }) {
  target.dependencies = needed.dropFirst().map { .byName(name: $0) }
}

// SwiftPM links all suites into one program, and builds either one product or all of them. So the scripts of ops/dev name the
// targets that they require in POSTHOUSE_TARGETS, with spaces between them, and the package drops the others.
if let names = Context.environment["POSTHOUSE_TARGETS"], !names.isEmpty {
  let needed = Set(names.split(separator: " ").flatMap { reach(String($0)) })
  package.targets.removeAll { !needed.contains($0.name) }
  package.products.removeAll { product in
    let library = product as? Product.Library
    let program = product as? Product.Executable
    return !needed.isSuperset(of: library?.targets ?? program?.targets ?? [])
  }
}
