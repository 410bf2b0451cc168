// swift-tools-version: 6.2
import PackageDescription

// Settings for every target. `strict` adds the memory-safety check: all libraries but the adapters.
let common: [SwiftSetting] = [
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("InternalImportsByDefault"),
  .enableUpcomingFeature("MemberImportVisibility"),
  .treatAllWarnings(as: .error),
  // Programs and suites share one build in the release configuration, with or without optimisation. So the suites run
  // the code that ships, and testing adds no measurable compile time.
  .unsafeFlags(
    ["-enforce-exclusivity=unchecked", "-enable-testing"], .when(configuration: .release)),
]
let strict: [SwiftSetting] = common + [.strictMemorySafety()]

/// For code that runs once or for an operator: it compiles five times as fast (docs/contributing/building.md).
/// `-Osize` would save a tenth of the compile time at most.
let unoptimised: [SwiftSetting] = [.unsafeFlags(["-Onone"])]

// Each call below names a target, its folder, and exactly the targets that it imports. HouseTests checks the lists.
// `linking` names the C targets that it requires without importing them.

/// A library that never touches a C library.
func target(
  _ name: String, _ path: String, _ needs: [Target.Dependency] = [], optimised: Bool = true,
  excluding: [String] = []
) -> Target {
  .target(
    name: name, dependencies: needs, path: path, exclude: excluding,
    swiftSettings: strict + (optimised ? [] : unoptimised))
}

/// An adapter: the only kind of library that imports a C library.
func adapter(
  _ name: String, _ path: String, _ needs: [Target.Dependency], linking: [Target.Dependency] = [],
  optimised: Bool = true
) -> Target {
  .target(
    name: name, dependencies: needs + linking, path: path,
    swiftSettings: common + (optimised ? [] : unoptimised))
}

func program(
  _ name: String, _ path: String, _ needs: [Target.Dependency], linking: [Target.Dependency] = [],
  optimised: Bool = true, excluding: [String] = []
) -> Target {
  .executableTarget(
    name: name, dependencies: needs + linking + ["CArguments"], path: path, exclude: excluding,
    swiftSettings: common + (optimised ? [] : unoptimised))
}

/// A suite is never optimised: that would take longer than its run.
func suite(
  _ name: String, _ path: String, _ needs: [Target.Dependency], excluding: [String] = [],
  linkerSettings: [LinkerSetting]? = nil
) -> Target {
  .testTarget(
    name: name, dependencies: needs, path: path, exclude: excluding,
    swiftSettings: common + unoptimised, linkerSettings: linkerSettings)
}

/// The commit that the programs report. ops/dev/lib.sh sets it.
let commit = Context.environment["POSTHOUSE_COMMIT"] ?? ""

/// Load programs and yardsticks in C: optimised in every build, they measure others.
let loadSettings: [CSetting] = [
  .define("_GNU_SOURCE"), .unsafeFlags(["-O2", "-Wall", "-Wextra", "-Wno-unused-parameter"]),
]

func loader(_ name: String, _ libraries: [String]) -> Target {
  .executableTarget(
    name: name, dependencies: ["measure"], path: "Tests/Bench/load/\(name)",
    cSettings: loadSettings,
    linkerSettings: libraries.map { .linkedLibrary($0) })
}

// Why each C library is used (docs/decisions/0002-dependencies.md):
// - OpenSSL: TLS, HMAC, SHA-256, random bytes and comparisons in constant time. Nobody should write these.
// - libsodium: agents' X25519 and Ed25519. It signs and verifies in half of libcrypto's time, and that is most of a
//   message's cost.
// - SQLite: an agent's directory. It is one file, has transactions, and is on every machine.
// - PCRE2: patterns in skills' JSON Schemas. Generated schemas use lookahead, which RE2 lacks. The rest of the check is
//   ours, because Debian 12's valijson and RapidJSON do not support draft 2020-12.
// - nghttp2: all of HTTP/2, which gRPC needs, with ten years of hardening.
// - ngtcp2: QUIC's loss recovery, congestion control and migration. It does no I/O, so it runs on our loops.
// - GnuTLS: QUIC's handshake. Debian's ngtcp2 supports no other TLS library, so a program that speaks QUIC links two.
// - nghttp3: only QPACK. With our own framing, a malformed request costs its stream and not the connection.
// - RocksDB: the index of runs, and all other rows. An index of our own would need compaction and years of crash tests.
// - xxHash: XXH64 for names, as SLIM's wire fixes it, and XXH3-128, which is fast enough for every stored byte.
// - ISA-L: CRC-32C with the processor's instructions. Table-driven Swift is an order of magnitude slower.
// - libstemmer: the reference implementation of the Snowball stemmers, for the catalogue's search.
// - libzstd: compression in etcd's tunnel. RocksDB links it already, and zlib's window of 32 KiB is smaller than a map.
// - toml++: the settings file, with errors by line and column. A parser of our own would be a second language to prove.

/// The calls that `Tests/Simulators/machine` takes over in the program that links it.
let simulatedCalls = """
  RAND_bytes clock_gettime nanosleep usleep sem_post sem_clockwait sem_wait sys_thread_id
  pthread_cond_broadcast pthread_cond_timedwait pthread_cond_wait pthread_create pthread_join
  pthread_detach pthread_mutex_lock pthread_mutex_unlock pthread_setname_np pthread_sigmask
  close connect fdatasync flock poll pwrite statvfs SSL_do_handshake
  access getrusage stat sysconf
  rocksdb_close rocksdb_create_iterator_cf rocksdb_iter_destroy rocksdb_open_column_families
  SSL_set_fd sys_accept sys_close sys_connect_result sys_connect_tcp sys_connect_unix
  sys_epoll_create sys_epoll_ctl sys_epoll_wait sys_eventfd sys_listen_tcp sys_listen_unix sys_quickack sys_recv sys_send
  sys_limit_unsent sys_read_flow sys_use_bbr sys_shutdown_write sys_unacknowledged sys_wake
  """.split(whereSeparator: \.isWhitespace)

let package = Package(
  name: "posthouse",
  products: [
    // For other packages, which then load what these need and no target of the relay. Every program is a product of
    // its own name without a line here, for whoever builds this package itself.
    .library(name: "AgentKit", targets: ["AgentKit"]),
    // For tests of such packages: this one brings the relay's targets, too.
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

    // Base: the words every target uses.
    target("Base", "Base/Base"),
    adapter("Digest", "Base/Digest", ["Base", "CDigest", "CLibssl"]),
    adapter("BaseCrypto", "Base/Crypto", ["Base", "Digest", "DiskFiles", "Report", "CLibssl"]),
    adapter("Report", "Base/Report", ["Base", "CSys"]),
    adapter("Settings", "Base/Settings", ["Base", "CToml"], optimised: false),
    adapter("DiskFiles", "Base/DiskFiles", ["Base"]),
    adapter("NodeLog", "Base/NodeLog", ["Base", "Digest", "DiskFiles", "Report", "CSys"]),
    adapter("Runs", "Base/Runs", ["Base", "Digest", "DiskFiles", "Report"]),
    adapter(
      "Store", "Base/Store",
      ["Base", "Digest", "DiskFiles", "NodeLog", "Report", "Runs", "CRocksDB", "CRocksReads"],
      linking: ["CRocksCrc"]),

    // Proto: the wire. Each schema package is a target, so that others wait only for the schemas that they use.
    target("Codec", "Proto/Codec", ["Base"]),
    target("AdminMessages", "Proto/Messages/Admin", ["Codec", "TrustMessages"], optimised: false),
    target("ChannelMessages", "Proto/Messages/Channel", ["Codec"]),
    target("ClusterMessages", "Proto/Messages/Cluster", ["Codec"]),
    target("CredentialMessages", "Proto/Messages/Credential", ["Codec"]),
    target("EtcdMessages", "Proto/Messages/Etcd", ["Codec"], optimised: false),
    target("GrpcMessages", "Proto/Messages/Grpc", ["Base", "Codec"]),
    target("RegistryMessages", "Proto/Messages/Registry", ["Codec", "WellKnownMessages"]),
    // The relay reads SLIM's messages with `Codec` alone; these serve `posthouse path` and tests.
    target("SlimMessages", "Proto/Messages/Slim", ["Codec"], optimised: false),
    target(
      "TaskMessages", "Proto/Messages/Task", ["Codec", "RegistryMessages", "WellKnownMessages"]),
    target("TrustMessages", "Proto/Messages/Trust", ["Codec"], optimised: false),
    target("WellKnownMessages", "Proto/Messages/WellKnown", ["Codec"]),
    target("CallRules", "Proto/CallRules", ["Base", "ChannelMessages"]),
    target("SessionWire", "Proto/SessionWire", ["Base", "ChannelMessages", "Codec"]),
    target(
      "Rights", "Proto/Rights", ["Base", "BaseCrypto", "Codec", "CredentialMessages", "Digest"]),
    target("Json", "Proto/Json", ["Base"]),
    program("protogen", "Proto/protogen", ["Base", "Codec"], optimised: false),

    // Transport: bytes in, calls out.
    adapter("Loop", "Transport/Loop", ["Base", "Report", "CSys"]),
    adapter("Tls", "Transport/Tls", ["Base", "BaseCrypto", "Loop", "Report", "CLibssl"]),
    adapter("Http", "Transport/Http", ["Base", "Loop", "Report", "Tls", "CNghttp2"]),
    target("Grpc", "Transport/Grpc", ["Base", "Codec", "GrpcMessages", "Http", "Loop", "Report"]),
    target("Mcp", "Transport/Mcp", ["Base", "Http", "Json"]),
    adapter("Pipes", "Transport/Pipes", ["Base", "Report"]),
    adapter("Zstd", "Transport/Zstd", ["Base", "CZstd"]),
    adapter("Quic", "Transport/Quic", ["Base", "Loop", "CLibssl", "CNgtcp2"]),
    adapter("Http3", "Transport/Http3", ["Base", "Grpc", "Http", "Loop", "Quic", "CNghttp3"]),
    target("WebSocketWire", "Transport/WebSocketWire"),
    adapter(
      "WebSocket", "Transport/WebSocket",
      ["Base", "BaseCrypto", "Digest", "Grpc", "Http", "Loop", "WebSocketWire", "CLibssl"]),
    target("P2P", "Transport/P2P", ["Base", "BaseCrypto", "Codec", "Digest"]),
    target("P2PHost", "Transport/P2PHost", ["Base", "BaseCrypto", "Http3", "Loop", "P2P", "Quic"]),

    // Registry: who can do what.
    adapter("Stemmer", "Registry/Stemmer", ["Base", "CStemmer"]),
    target(
      "SkillSearch", "Registry/SkillSearch",
      [
        "Base", "ChannelMessages", "Codec", "Digest", "Json", "Rights", "SkillItems",
        "SkillRecords",
      ]),
    target(
      "Catalogue", "Registry/Catalogue",
      ["Base", "ChannelMessages", "Codec", "Registry", "SkillItems"]),
    target(
      "SkillItems", "Registry/SkillItems",
      ["Base", "ChannelMessages", "Codec", "Digest", "SkillRecords"]),
    target("Registry", "Registry/Registry", ["Base", "Codec", "Digest"]),
    target(
      "SkillRecords", "Registry/SkillRecords", ["Base", "ChannelMessages", "Codec", "Digest"]),

    // Federation: who owns what, who is there, what relays tell each other. Pure but for Etcd; hosted by the relay.
    target("Ring", "Federation/Ring", ["Base", "Digest"]),
    target("Ownership", "Federation/Ownership", ["Base", "Ring"]),
    target("Replication", "Federation/Replication", ["Base", "Ring"]),
    target("Metadata", "Federation/Metadata", ["Base", "Digest"]),
    target(
      "Etcd", "Federation/Etcd",
      ["Base", "ClusterMessages", "Codec", "EtcdMessages", "Grpc", "Http", "Loop", "Metadata"],
      optimised: false),
    target("Link", "Federation/Link", ["Base"]),
    target(
      "Gossip", "Federation/Gossip", ["Base", "Registry", "RegistryMessages", "WellKnownMessages"]),
    target("Membership", "Federation/Membership", ["Base", "Digest"]),

    // Node: the engines decide, the relay hosts them.
    target("Engine", "Node/Engine", ["Base", "Codec", "Digest"]),
    target("Activity", "Node/Activity", ["AdminMessages", "Base", "Json"], optimised: false),
    target(
      "Queue", "Node/Queue",
      [
        "Activity", "AdminMessages", "Base", "CallRules", "ChannelMessages", "Codec",
        "CredentialMessages", "Digest", "Rights", "SkillRecords",
      ]),
    adapter(
      "ManagedTls", "Node/ManagedTls", ["Base", "BaseCrypto", "Digest", "DiskFiles", "Report"],
      optimised: false),
    adapter(
      "Backups", "Node/Backups", ["Base", "BaseCrypto", "Digest", "DiskFiles", "Json", "Store"]),
    target("Budget", "Node/Budget", ["Base"]),
    target("Monitoring", "Node/Monitoring", ["Base", "Engine"]),
    target("Slim", "Node/Slim", ["Base", "Codec"]),
    target("LinkMail", "Node/LinkMail", ["Base", "Codec", "Engine", "Link"]),
    target(
      "Trust", "Node/Trust", ["Base", "BaseCrypto", "Codec", "Digest", "Json", "TrustMessages"],
      optimised: false),
    target(
      "PeerCatalog", "Node/PeerCatalog",
      ["Base", "ChannelMessages", "Codec", "Rights", "SkillItems", "SkillRecords", "TrustMessages"]),
    target(
      "Token", "Node/Token",
      ["Base", "Codec", "Digest", "Json", "Rights", "Trust", "TrustMessages"]),
    target(
      "HttpApi", "Node/HttpApi",
      [
        "Base", "Http", "Json", "Loop", "Report", "Rights", "Settings", "Token", "Trust",
        "TrustMessages",
      ]),
    target(
      "Checks", "Node/Checks", ["AdminMessages", "Base", "Report", "TrustMessages"],
      optimised: false),
    target(
      "Console", "Node/Console",
      [
        "Activity", "AdminMessages", "Base", "ChannelMessages", "Checks", "Json", "Ring",
        "SkillRecords", "Trust", "TrustMessages",
      ],
      optimised: false,
      excluding: ["page"]),
    target(
      "SlotStore", "Node/SlotStore",
      [
        "Base", "BaseCrypto", "ClusterMessages", "Codec", "Digest", "Engine", "Ownership", "Ring",
        "Store", "Token",
      ]),
    target(
      "NodeCore", "Node/NodeCore",
      [
        "AdminMessages", "Base", "BaseCrypto", "Budget", "Codec", "Digest", "Engine", "Http",
        "Loop", "Report", "Rights", "Ring", "Settings", "SlotStore", "Store", "Token", "Trust",
      ]),
    target(
      "PeerRpc", "Node/PeerRpc",
      ["ClusterMessages", "Grpc", "Http", "Link", "Membership", "NodeCore", "Tls", "Zstd"]),
    target(
      "DataPlane", "Node/DataPlane",
      [
        "AdminMessages", "BaseCrypto", "CallRules", "ChannelMessages", "Digest", "Engine", "Grpc",
        "Http", "Json", "Link", "LinkMail", "NodeCore", "Ownership", "PeerRpc", "Queue",
        "SessionWire", "Slim", "SlotStore", "Tls", "Token", "TrustMessages",
      ]),
    target(
      "QueueHost", "Node/QueueHost",
      [
        "Activity", "AdminMessages", "Base", "BaseCrypto", "ChannelMessages", "Codec", "DataPlane",
        "Digest", "Engine", "Grpc", "NodeCore", "Ownership", "Queue", "Replication", "SessionWire",
      ]),
    target(
      "ControlPlane", "Node/ControlPlane",
      [
        "AdminMessages", "Base", "BaseCrypto", "ClusterMessages", "DataPlane", "Digest",
        "DiskFiles", "Engine", "Etcd", "Grpc", "Http", "ManagedTls", "Membership", "Metadata",
        "NodeCore", "PeerRpc", "Pipes", "Replication", "SlotStore", "Tls", "Token",
      ]),
    target(
      "CatalogueHost", "Node/CatalogueHost",
      [
        "BaseCrypto", "Catalogue", "ChannelMessages", "ClusterMessages", "ControlPlane",
        "DataPlane", "Digest", "Gossip", "NodeCore", "PeerRpc", "Registry", "RegistryMessages",
        "SkillItems", "SkillRecords", "SkillSearch", "SlotStore", "Stemmer",
      ]),
    target(
      "Accounts", "Node/Accounts",
      [
        "Activity", "AdminMessages", "BaseCrypto", "CatalogueHost", "ChannelMessages",
        "ClusterMessages", "ControlPlane", "DataPlane", "Digest", "Engine", "Grpc", "Http",
        "HttpApi", "Json", "NodeCore", "Ownership", "PeerCatalog", "PeerRpc", "Queue", "Report",
        "SkillItems", "SkillSearch", "SlotStore", "Token", "Trust", "TrustMessages",
      ]),
    target(
      "CatalogueApi", "Node/CatalogueApi",
      [
        "Accounts", "CatalogueHost", "ChannelMessages", "DataPlane", "Grpc", "Http", "HttpApi",
        "Json", "NodeCore", "SkillRecords", "SkillSearch", "Token",
      ]),
    target(
      "RegistryHost", "Node/RegistryHost",
      [
        "Accounts", "AdminMessages", "BaseCrypto", "CatalogueApi", "ChannelMessages",
        "ControlPlane", "Digest", "Gossip", "Grpc", "Http", "HttpApi", "Json", "Mcp", "NodeCore",
        "P2P", "P2PHost", "PeerRpc", "Registry", "RegistryMessages", "SkillRecords", "SkillSearch",
        "SlotStore", "Tls", "Token", "TrustMessages", "WellKnownMessages",
      ]),
    target(
      "ReplicationHost", "Node/ReplicationHost",
      [
        "AdminMessages", "BaseCrypto", "ClusterMessages", "ControlPlane", "DataPlane", "Digest",
        "DiskFiles", "Engine", "Etcd", "LinkMail", "NodeCore", "Ownership", "PeerRpc", "Queue",
        "Replication", "SlotStore", "Token",
      ]),
    target(
      "Operations", "Node/Operations",
      [
        "Accounts", "Activity", "AdminMessages", "Backups", "BaseCrypto", "CatalogueHost",
        "ChannelMessages", "Checks", "ClusterMessages", "Codec", "Console", "ControlPlane",
        "DataPlane", "Digest", "Engine", "Grpc", "Http", "HttpApi", "Json", "ManagedTls",
        "Membership", "Monitoring", "NodeCore", "PeerRpc", "Queue", "RegistryHost", "Replication",
        "SkillSearch", "SlotStore", "Tls", "Token", "Trust", "TrustMessages",
      ]),
    target(
      "Relay", "Node/Relay",
      [
        "Accounts", "AdminMessages", "Backups", "Base", "BaseCrypto", "CatalogueApi",
        "CatalogueHost", "ChannelMessages", "ControlPlane", "DataPlane", "DiskFiles", "Engine",
        "Grpc", "GrpcMessages", "Http", "Http3", "ManagedTls", "Membership", "NodeCore",
        "Operations", "Ownership", "PeerRpc", "Pipes", "QueueHost", "Quic", "Registry",
        "RegistryHost",
        "RegistryMessages", "Replication", "ReplicationHost", "Report", "Settings", "SlimMessages",
        "SlotStore", "Tls", "Token", "WebSocket",
      ]),
    program(
      "posthoused", "Node/posthoused",
      ["Base", "BaseCrypto", "NodeCore", "Relay", "Report", "Settings"], linking: ["CCommit"],
      optimised: false),

    // Admin: what operators type.
    target(
      "Control", "Admin/Control",
      [
        "Activity", "AdminMessages", "Backups", "Base", "BaseCrypto", "ChannelMessages", "Checks",
        "Codec", "CredentialMessages", "Credentials", "Digest", "DiskFiles", "Grpc", "GrpcMessages",
        "Http", "Json",
        "Loop", "ManagedTls", "Pipes", "Report", "Rights", "Settings", "SlimMessages", "Store",
        "Tls", "Trust", "TrustMessages", "WebSocket",
      ], optimised: false),
    .systemLibrary(name: "CProcess", path: "Clib/CProcess"),
    adapter(
      "ShellProcess", "Admin/ShellProcess", ["Base", "Report", "CProcess"], optimised: false),
    target(
      "SkillShell", "Admin/SkillShell",
      [
        "AgentKit", "AgentProcess", "Base", "BaseCrypto", "Codec", "Control", "Credentials", "Json",
        "Report", "Settings", "ShellProcess",
      ], optimised: false),
    program(
      "posthouse", "Admin/posthouse", ["Control", "SkillShell"], linking: ["CCommit"],
      optimised: false),

    // Agent: the side that encrypts. No target of the relay can reach it.
    .systemLibrary(
      name: "CLibcrypto", path: "Clib/CLibcrypto", pkgConfig: "libcrypto",
      providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
      name: "CSodium", path: "Clib/CSodium", pkgConfig: "libsodium",
      providers: [.apt(["libsodium-dev"])]),
    adapter("MLSCrypto", "Agent/MLSCrypto", ["Base", "BaseCrypto", "CLibcrypto", "CSodium"]),
    target("MLS", "Agent/MLS", ["Base", "BaseCrypto", "MLSCrypto"]),
    .systemLibrary(
      name: "CSqlite", path: "Clib/CSqlite", pkgConfig: "sqlite3",
      providers: [.apt(["libsqlite3-dev"])]),
    adapter(
      "AgentStore", "Agent/AgentStore",
      ["AgentBase", "Base", "BaseCrypto", "MLSCrypto", "Report", "CSqlite"]),
    .systemLibrary(name: "CPcre2", path: "Clib/CPcre2", providers: [.apt(["libpcre2-dev"])]),
    adapter("Patterns", "Agent/Patterns", ["CPcre2"]),
    target("JsonSchema", "Agent/JsonSchema", ["Base", "Json", "Patterns"]),
    adapter("AgentProcess", "Agent/AgentProcess", ["Report"]),
    target(
      "Credentials", "Agent/Credentials",
      ["Base", "BaseCrypto", "Codec", "CredentialMessages", "Digest", "Rights"]),
    target("Calls", "Agent/Calls", ["Base", "CallRules", "ChannelMessages"]),
    target("AgentBase", "Agent/AgentBase", ["Base", "BaseCrypto", "Credentials", "Report"]),
    target(
      "CallCrypto", "Agent/CallCrypto",
      [
        "AgentBase", "Base", "BaseCrypto", "ChannelMessages", "Codec", "CredentialMessages",
        "Credentials", "Digest", "Json", "MLSCrypto", "Report", "SkillRecords",
      ]),
    target(
      "CallClient", "Agent/CallClient",
      [
        "AgentBase", "Base", "BaseCrypto", "CallCrypto", "CallRules", "Calls", "ChannelMessages",
        "Codec", "Credentials", "MLSCrypto", "Report", "SessionWire",
      ]),
    target(
      "RelayAccess", "Agent/RelayAccess",
      [
        "AgentBase", "Base", "BaseCrypto", "ChannelMessages", "Codec", "Credentials",
        "GrpcMessages", "Json", "Report",
      ]),
    target(
      "SkillLookup", "Agent/SkillLookup",
      [
        "AgentBase", "Base", "CallCrypto", "ChannelMessages", "Codec", "Credentials", "MLSCrypto",
        "P2P", "RegistryMessages", "RelayAccess", "SkillRecords", "WellKnownMessages",
      ]),
    target(
      "AgentSetup", "Agent/AgentSetup",
      [
        "AgentBase", "AgentProcess", "Base", "BaseCrypto", "CallCrypto", "Calls", "Credentials",
        "MLSCrypto", "RelayAccess",
      ]),
    adapter(
      "PortWire", "Agent/PortWire",
      [
        "AgentBase", "AgentChannels", "AgentCore", "AgentSetup", "Base", "CallClient", "CallCrypto",
        "ChannelClient", "ChannelMessages", "Credentials", "Json", "JsonSchema", "RelayAccess",
        "Report", "SkillLookup",
      ]),
    adapter(
      "SocketNetwork", "Agent/SocketNetwork",
      ["AgentBase", "Base", "Grpc", "Http", "Loop", "RelayAccess", "WebSocket", "WebSocketWire"]),
    adapter(
      "AgentHost", "Agent/AgentHost",
      [
        "AgentBase", "AgentProcess", "Base", "Grpc", "Http", "Http3", "Loop", "RelayAccess",
        "Report", "Tls", "WebSocket",
      ]),
    adapter(
      "AgentChannels", "Agent/AgentChannels",
      [
        "AgentBase", "AgentStore", "Base", "BaseCrypto", "CallCrypto", "ChannelMessages",
        "Credentials", "MLS", "MLSCrypto", "Report",
      ]),
    target(
      "ChannelClient", "Agent/ChannelClient",
      [
        "AgentBase", "AgentChannels", "AgentSetup", "AgentStore", "Base", "BaseCrypto",
        "CallCrypto", "ChannelMessages", "Codec", "Credentials", "Json", "MLS", "MLSCrypto",
        "RelayAccess", "Report", "SkillLookup",
      ]),
    target(
      "AgentCore", "Agent/AgentCore",
      [
        "AgentBase", "AgentSetup", "AgentStore", "Base", "CallClient", "CallCrypto",
        "ChannelClient", "Credentials", "MLSCrypto", "RegistryMessages", "RelayAccess",
        "SkillLookup",
      ]),
    adapter(
      "AgentKit", "Agent/AgentKit",
      [
        "AgentBase", "AgentChannels", "AgentCore", "AgentHost", "AgentProcess", "AgentSetup",
        "AgentStore", "Base", "BaseCrypto", "CallClient", "CallCrypto", "ChannelClient",
        "ChannelMessages", "Codec", "Credentials", "Json", "JsonSchema", "Loop", "MLSCrypto",
        "RegistryMessages", "RelayAccess", "Report", "SkillLookup",
      ]),

    target(
      "Sidecar", "Agent/Sidecar",
      [
        "AgentKit", "AgentStore", "Base", "BaseCrypto", "Codec", "Digest", "Grpc", "GrpcMessages",
        "Http", "Json", "Loop", "Mcp", "P2P", "P2PHost", "Pipes", "RegistryMessages", "Report",
        "Settings", "TaskMessages", "Tasks", "Tls", "WellKnownMessages",
      ]),
    program(
      "agentanycastd", "Agent/agentanycastd",
      ["Base", "Loop", "Pipes", "Report", "Sidecar", "CJanitor"], linking: ["CCommit"],
      optimised: false),
    adapter(
      "AgentABI", "Agent/AgentABI",
      ["AgentHost", "AgentKit", "Json", "JsonSchema", "PortWire", "Report", "CSys"]),
    target(
      "Tasks", "Agent/Tasks",
      ["Base", "Codec", "Digest", "P2P", "TaskMessages", "WellKnownMessages"]),
    target(
      "AgentTesting", "Agent/AgentTesting",
      [
        "AdminMessages", "AgentKit", "Base", "Grpc", "Loop", "NodeCore", "Relay", "Report",
        "Settings",
      ], optimised: false),

    // `swift build` takes one product at a time, and would leave a core idle at the end of each.
    .target(
      name: "Shipped", dependencies: ["posthoused", "posthouse", "agentanycastd"],
      path: "ops/dev/Shipped"),

    // Tests: suites, and the programs that prove promises.
    target(
      "TestMessages", "Tests/Support/TestMessages",
      [
        "AdminMessages", "ChannelMessages", "ClusterMessages", "Codec", "CredentialMessages",
        "EtcdMessages", "GrpcMessages", "RegistryMessages", "SlimMessages", "TaskMessages",
        "TrustMessages", "WellKnownMessages",
      ], optimised: false),
    target("Seeded", "Tests/Support/Seeded"),
    adapter("TestPorts", "Tests/Support/TestPorts", []),
    adapter(
      "TestKit", "Tests/Support/TestKit",
      [
        "Base", "Codec", "Digest", "Engine", "Gossip", "P2P", "Registry", "RegistryMessages",
        "Seeded", "TaskMessages", "Tasks",
      ]),
    adapter(
      "AgentSim", "Tests/Simulators/AgentSim",
      [
        "AgentChannels", "AgentKit", "AgentStore", "Base", "BaseCrypto", "CallCrypto", "Codec",
        "Credentials", "Digest", "Engine", "MLS", "MLSCrypto", "TestKit",
      ], optimised: false),
    suite(
      "BaseTests", "Tests/Suites/Base/BaseTests",
      ["Base", "BaseCrypto", "Digest", "Report", "Settings"]),
    suite(
      "ProtoTests", "Tests/Suites/Proto/ProtoTests",
      [
        "AdminMessages", "Base", "BaseCrypto", "ChannelMessages", "Codec", "GrpcMessages", "Json",
        "Seeded", "SlimMessages", "TestKit", "TestMessages",
      ], excluding: ["differential.py"]),
    suite(
      "TransportTests", "Tests/Suites/Transport/TransportTests",
      [
        "Base", "BaseCrypto", "Codec", "Grpc", "GrpcMessages", "Http", "Http3", "Loop", "Pipes",
        "Quic", "Report", "TestPorts", "Tls", "WebSocket", "CSys",
      ]),
    suite(
      "SessionTests", "Tests/Suites/Proto/SessionTests",
      ["Base", "ChannelMessages", "Codec", "Seeded", "SessionWire"]),
    suite("McpTests", "Tests/Suites/Transport/McpTests", ["Base", "Http", "Json", "Loop", "Mcp"]),
    suite("QuicTests", "Tests/Suites/Transport/QuicTests", ["Base", "Loop", "Quic", "CNgtcp2"]),
    suite(
      "P2PTests", "Tests/Suites/Transport/P2PTests",
      ["Base", "BaseCrypto", "Loop", "P2P", "P2PHost", "Seeded", "TestPorts"]),
    suite(
      "LinkMailTests", "Tests/Suites/Node/LinkMailTests",
      ["Base", "Codec", "Engine", "Link", "LinkMail", "TestKit"]),
    suite("LinkTests", "Tests/Suites/Federation/LinkTests", ["Base", "Link", "Seeded"]),
    suite(
      "RingTests", "Tests/Suites/Federation/RingTests",
      ["Base", "Digest", "Ownership", "Ring", "Seeded"], excluding: ["transcripts"]),
    suite(
      "ReplicationTests", "Tests/Suites/Federation/ReplicationTests",
      ["Base", "Replication", "Ring", "Seeded"]),
    suite(
      "MetadataTests", "Tests/Suites/Federation/MetadataTests",
      ["Base", "ClusterMessages", "Etcd", "Metadata", "Seeded"]),
    suite(
      "MembershipTests", "Tests/Suites/Federation/MembershipTests",
      ["Base", "Digest", "Membership", "Seeded"], excluding: ["transcripts"]),
    // RocksDB must find the `pread` of ReadFault.swift, which gold does not export by itself.
    suite(
      "StoreTests", "Tests/Suites/Base/StoreTests",
      [
        "Base", "Digest", "DiskFiles", "NodeLog", "Report", "Runs", "Seeded", "Store", "CRocksCrc",
        "CRocksReads",
      ],
      linkerSettings: [.unsafeFlags(["-Xlinker", "--export-dynamic-symbol=pread"])]),
    suite(
      "EngineTests", "Tests/Suites/Node/EngineTests",
      ["Base", "Codec", "Digest", "Engine", "TestKit"]),
    suite(
      "ManagedTlsTests", "Tests/Suites/Node/ManagedTlsTests",
      ["Base", "BaseCrypto", "ManagedTls", "Seeded"]),
    suite("BudgetTests", "Tests/Suites/Node/BudgetTests", ["Base", "Budget"]),
    suite(
      "MonitoringTests", "Tests/Suites/Node/MonitoringTests", ["Base", "Engine", "Monitoring"]),
    suite("SlimTests", "Tests/Suites/Node/SlimTests", ["Base", "Codec", "Seeded", "Slim"]),
    suite(
      "TokenTests", "Tests/Suites/Node/TokenTests",
      [
        "Base", "BaseCrypto", "ChannelMessages", "Codec", "CredentialMessages", "Digest", "Json",
        "PeerCatalog", "Rights", "Seeded", "SkillItems", "SkillRecords", "TestKit", "Token",
        "Trust", "TrustMessages",
      ]),
    suite(
      "RelayTests", "Tests/Suites/Node/RelayTests",
      [
        "Accounts", "Activity", "AdminMessages", "Base", "BaseCrypto", "ChannelMessages",
        "ClusterMessages", "Codec", "ControlPlane", "DataPlane", "Digest", "Engine", "Grpc",
        "GrpcMessages", "Http", "Http3", "HttpApi", "Json", "Link", "LinkMail", "Loop",
        "ManagedTls", "Membership", "Metadata", "NodeCore", "Operations", "Ownership", "PeerRpc",
        "Queue", "QueueHost", "Relay", "Replication", "ReplicationHost", "Report", "Ring", "Seeded",
        "SessionWire", "Settings", "Slim", "SlimMessages", "SlotStore", "Store", "TestKit",
        "TestMessages", "Tls", "Token", "Zstd",
      ]),
    suite("RegistryTests", "Tests/Suites/Registry/RegistryTests", ["Base", "Registry", "Seeded"]),
    suite(
      "CatalogueTests", "Tests/Suites/Registry/CatalogueTests",
      [
        "Base", "BaseCrypto", "CatalogueApi", "ChannelMessages", "Codec", "Rights", "Seeded",
        "SkillItems", "SkillRecords", "SkillSearch", "Stemmer", "Token",
      ]),
    suite(
      "AdminTests", "Tests/Suites/Admin/AdminTests",
      [
        "AdminMessages", "AgentKit", "Backups", "Base", "BaseCrypto", "ChannelMessages", "Checks",
        "Codec", "Control", "Credentials", "Http", "Json", "Loop", "Report", "Settings",
        "SkillShell", "Store", "Trust", "TrustMessages",
      ]),
    suite(
      "ConsoleTests", "Tests/Suites/Node/ConsoleTests",
      [
        "AdminMessages", "Base", "ChannelMessages", "Checks", "Console", "Json", "Ring",
        "SkillSearch",
      ]),
    target(
      "CatalogueSim", "Tests/Simulators/CatalogueSim",
      [
        "Base", "Catalogue", "ChannelMessages", "Codec", "Gossip", "Registry", "RegistryMessages",
        "Seeded",
      ]),
    suite(
      "GossipTests", "Tests/Suites/Federation/GossipTests",
      [
        "Base", "Catalogue", "CatalogueSim", "ChannelMessages", "Gossip", "Registry",
        "RegistryMessages", "SkillItems", "SkillRecords", "TestKit", "WellKnownMessages",
      ]),
    target(
      "MLSVectors", "Tests/Support/MLSVectors", ["Base", "BaseCrypto", "Json", "MLS", "MLSCrypto"],
      optimised: false),
    suite(
      "MLSTests", "Tests/Suites/Agent/MLSTests", ["BaseCrypto", "MLS", "MLSCrypto", "MLSVectors"]),
    adapter(
      "CallVectors", "Tests/Support/CallVectors",
      [
        "AgentBase", "Base", "BaseCrypto", "CallCrypto", "ChannelMessages", "Codec", "Credentials",
        "Json", "MLSCrypto", "Report", "SessionWire",
      ], optimised: false),
    suite(
      "AgentTests", "Tests/Suites/Agent/AgentTests",
      [
        "AgentABI", "AgentBase", "AgentChannels", "AgentCore", "AgentHost", "AgentKit",
        "AgentSetup", "AgentSim", "AgentStore", "AgentTesting", "Base", "BaseCrypto", "CallClient",
        "CallCrypto", "CallVectors", "ChannelClient", "ChannelMessages", "Codec",
        "CredentialMessages", "Credentials", "Digest", "Grpc", "GrpcMessages", "Http", "Json",
        "JsonSchema", "Loop", "MLS", "MLSCrypto", "PortWire", "RegistryMessages", "RelayAccess",
        "Report", "SkillLookup", "SocketNetwork", "WebSocket", "WebSocketWire",
      ]),
    target(
      "CallSim", "Tests/Simulators/CallSim",
      [
        "AgentBase", "Base", "BaseCrypto", "CallClient", "CallCrypto", "CallRules",
        "ChannelMessages", "Codec",
        "MLSCrypto", "RelayAccess", "Seeded", "SessionWire",
      ]),
    target(
      "QueueSim", "Tests/Simulators/QueueSim",
      [
        "Activity", "AdminMessages", "AgentBase", "Base", "BaseCrypto", "CallSim", "Calls",
        "ChannelMessages", "Codec", "GrpcMessages", "Queue", "RelayAccess", "Rights", "Seeded",
        "SessionWire", "SkillRecords",
      ]),
    suite(
      "QueueTests", "Tests/Suites/Node/QueueTests",
      [
        "Activity", "AdminMessages", "AgentBase", "Base", "CallClient", "CallRules", "Calls",
        "ChannelMessages", "Codec", "Digest", "Queue", "QueueSim", "Rights", "Seeded",
        "SkillRecords",
      ]),
    suite(
      "TasksTests", "Tests/Suites/Agent/TasksTests",
      ["Base", "Codec", "P2P", "TaskMessages", "Tasks", "TestKit", "WellKnownMessages"]),
    suite(
      "SidecarTests", "Tests/Suites/Agent/SidecarTests",
      [
        "Base", "Codec", "Http", "Json", "Loop", "P2P", "P2PHost", "RegistryMessages", "Report",
        "Settings", "Sidecar", "TaskMessages", "WellKnownMessages",
      ]),
    program("example07", "examples/07_swift/Sources/talk", ["AgentKit"], optimised: false),
    program("mlspeer", "Tests/System/programs/mlspeer", ["BaseCrypto", "MLS", "MLSCrypto"]),
    program(
      "agentproof", "Tests/System/programs/agentproof",
      [
        "AgentChannels", "AgentKit", "AgentStore", "Base", "BaseCrypto", "ChannelMessages", "Codec",
        "Grpc", "Loop", "MLS", "MLSCrypto", "Report",
      ], optimised: false),
    program("mlsbench", "Tests/Bench/mlsbench", ["BaseCrypto", "MLS", "MLSCrypto"]),
    program("agentbench", "Tests/Bench/agentbench", ["AgentKit"]),
    suite("HouseTests", "Tests/Suites/ops/HouseTests", ["Base"]),
    program(
      "simulate", "Tests/Simulators/simulate",
      [
        "AgentKit", "AgentSim", "CallSim", "CatalogueSim", "Queue", "QueueSim", "Registry", "Tasks",
        "TestKit",
      ]),
    .target(
      name: "machine", dependencies: ["CSys"], path: "Tests/Simulators/machine",
      cSettings: loadSettings,
      linkerSettings: [.unsafeFlags(simulatedCalls.flatMap { ["-Xlinker", "--wrap=\($0)"] })]),
    program(
      "simnodes", "Tests/Simulators/simnodes",
      [
        "Accounts", "AdminMessages", "AgentBase", "AgentHost", "Base", "BaseCrypto", "CallSim",
        "ChannelMessages", "Checks", "ClusterMessages", "Codec", "Control", "ControlPlane",
        "Credentials", "DataPlane",
        "Digest", "Engine", "EtcdMessages", "Grpc", "Http", "Loop", "ManagedTls", "Metadata",
        "NodeCore",
        "Operations", "Ownership", "PeerRpc", "Registry", "RegistryHost", "RegistryMessages",
        "Relay", "RelayAccess",
        "Replication", "ReplicationHost", "Report", "Rights", "Ring", "Settings", "SlimMessages",
        "SlotStore", "Store", "TestKit", "Token", "TrustMessages", "machine", "CSys",
      ]),
    program(
      "bench", "Tests/Bench/bench", ["Report", "TestKit"], optimised: false,
      excluding: [
        "agent_peer.js", "agent_peer.py", "agent_scale.py", "mls_peer.py",
        "regions.py", "search_peer.py",
      ]),
    program(
      "searchbench", "Tests/Bench/searchbench",
      ["Base", "ChannelMessages", "Codec", "Report", "SkillSearch", "Stemmer"]),
    loader("loadgen", ["nghttp2"]),
    loader("slimbench", ["crypto"]),
    loader("limitgrpc", ["nghttp2"]),
    loader("registryload", ["nghttp2"]),
    loader("limitlog", ["rocksdb"]),
    .target(name: "measure", path: "Tests/Bench/load/measure", cSettings: loadSettings),
    program(
      "grpcpeer", "Tests/System/programs/grpcpeer",
      [
        "Base", "Codec", "Grpc", "GrpcMessages", "Http", "Http3", "Loop", "Quic", "TestMessages",
        "Tls",
      ]),
    program(
      "httpload", "Tests/Bench/httpload",
      ["Base", "ChannelMessages", "Codec", "Grpc", "Http", "Http3", "Loop", "Report", "Tls"]),
    program("taskload", "Tests/Bench/taskload", ["Base", "Codec", "Grpc", "Loop", "TaskMessages"]),
    program(
      "p2ppeer", "Tests/System/programs/p2ppeer",
      ["Base", "BaseCrypto", "Codec", "Loop", "P2P", "P2PHost"]),
    program(
      "fuzz", "Tests/Fuzz/fuzz",
      [
        "AgentBase", "AgentChannels", "AgentKit", "Base", "BaseCrypto", "CallClient", "CallCrypto",
        "CallRules",
        "CallVectors", "ChannelMessages", "Codec", "CredentialMessages", "Credentials", "Digest",
        "Engine", "Grpc", "GrpcMessages", "Http", "Json", "JsonSchema", "Link", "LinkMail", "Loop",
        "MLS", "MLSCrypto", "ManagedTls", "Mcp", "Membership", "Ownership", "P2P", "PortWire",
        "QueueSim", "Registry", "RelayAccess", "Ring", "Seeded", "SessionWire", "Settings",
        "SlimMessages", "SlotStore", "SocketNetwork", "Store", "TaskMessages", "Tasks",
        "TestMessages", "Token", "Trust", "TrustMessages", "WebSocket", "WebSocketWire",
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
