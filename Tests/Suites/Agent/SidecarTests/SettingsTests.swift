import Base
import Loop
import P2P
import Settings
import Testing

@testable import Sidecar

@Suite("Settings of agentanycastd", .timeLimit(.minutes(1)))
struct SidecarSettingsTests {
  private func read(
    _ arguments: [String] = [], _ environment: [String: String] = [:]
  ) throws -> SidecarSettings {
    var all = ["HOME": "/nowhere"]
    all.merge(environment) { $1 }
    guard case .run(let settings) = try SidecarStart.read(arguments: arguments, environment: all)
    else { throw Fault(.usage, "it does not run") }
    return settings
  }

  @Test("Without settings it is AgentAnycast's daemon of the home directory")
  func standard() throws {
    let settings = try read()
    #expect(settings.keyPath == "/nowhere/.agentanycast/key")
    #expect(settings.calls == .unix(path: "/nowhere/.agentanycast/daemon.sock"))
    #expect(
      settings.listens.map(\.description) == ["/ip4/0.0.0.0/tcp/0", "/ip4/0.0.0.0/udp/0/quic-v1"])
    #expect(settings.registries.isEmpty)
    #expect(settings.warnings.isEmpty)
  }

  @Test(
    "The hash table is off by default, and has AgentAnycast's modes",
    arguments: [("", "auto"), ("auto", "auto"), ("server", "server"), ("client", "client")])
  func table(mode: String, name: String) throws {
    #expect(try read([], ["AGENTANYCAST_DHT_MODE": mode]).tableMode == nil)
    let variables = [
      "AGENTANYCAST_ENABLE_DHT": "true", "AGENTANYCAST_DHT_MODE": mode,
    ]
    let got = try #require(try read([], variables).tableMode)
    #expect("\(got)" == name)
  }

  @Test(
    "WebTransport listens where it is named, else where QUIC does, else on the TCP port's number",
    arguments: [
      ("tcp/1,udp/2/quic-v1", "tcp/1,udp/2/quic-v1,udp/2/quic-v1/webtransport"),
      ("tcp/1", "tcp/1,udp/1/quic-v1/webtransport"),
      ("udp/2/quic-v1,udp/3/quic-v1/webtransport", "udp/2/quic-v1,udp/3/quic-v1/webtransport"),
    ])
  func webTransport(given: String, listened: String) throws {
    func whole(_ list: String) -> [String] { list.split(separator: ",").map { "/ip6/::1/\($0)" } }
    let variables = ["AGENTANYCAST_LISTEN_ADDRS": whole(given).joined(separator: ",")]
    let on = try read(["--enable-webtransport"], variables)
    #expect(on.listens.map(\.description) == whole(listened))
    let off = try read([], variables)
    #expect(off.listens.allSatisfy { $0.webTransport == nil })
    #expect(off.warnings.count == (given.hasSuffix("webtransport") ? 1 : 0))
  }

  @Test(
    "A port on the network is warned of until it has tokens and TLS",
    arguments: ["BRIDGE", "MCP"])
  func portWarnings(table: String) throws {
    var variables = ["AGENTANYCAST_\(table)_LISTEN": ":1"]
    #expect(try read([], variables).warnings.map { $0.hasSuffix(".tokens_file") } == [true])
    variables["AGENTANYCAST_\(table)_TOKENS_FILE"] = "/tokens"
    #expect(try read([], variables).warnings.map { $0.hasSuffix(".tls_cert") } == [true])
    variables["AGENTANYCAST_\(table)_TLS_CERT"] = "/certificate"
    #expect(throws: Fault.self) { try read([], variables) }
    variables["AGENTANYCAST_\(table)_TLS_KEY"] = "/key"
    #expect(try read([], variables).warnings.isEmpty)
  }

  @Test("allowed_peers is everybody by default and nobody when empty; a mistyped peer is refused")
  func allowedPeers() throws {
    let one = PeerIdentity.generate().id
    let two = PeerIdentity.generate().id
    #expect(try read().allowedPeers == nil)
    #expect(try read(["--allowed-peers=\(one),\(two.didKey)"]).allowedPeers == [one, two])
    #expect(try read(["--allowed-peers="]).allowedPeers == [])
    for text in ["alice", "*,\(one)"] {
      let fault = #expect(throws: Fault.self) { try read([], ["AGENTANYCAST_ALLOWED_PEERS": text]) }
      #expect("\(try #require(fault))".contains("allowed_peers"))
    }
  }

  @Test("The SDK's command line is taken, in Go's ways of writing flags")
  func commandLine() throws {
    let settings = try read(
      [
        "--key=/h/key", "-grpc-listen", "unix:///h/daemon.sock", "--log-level=info",
        "--transport=libp2p", "--namespace=default",
      ],
      [
        "AGENTANYCAST_STORE_PATH": "/h/data", "AGENTANYCAST_KEY_PATH": "/other",
        "AGENTANYCAST_REGISTRY_ADDRS": "127.0.0.1:50052,127.0.0.1:50053,127.0.0.1:50052",
      ])
    #expect(settings.keyPath == "/h/key")
    #expect(settings.calls == .unix(path: "/h/daemon.sock"))
    #expect(settings.storePath == "/h/data")
    #expect(settings.registries == ["127.0.0.1:50052", "127.0.0.1:50053"])
  }

  @Test(
    "What this daemon does not do is refused by name when it is switched on",
    arguments: [
      (["--nats-broker=nats://127.0.0.1:4222"], [:], "--nats-broker"),
      (["--mcp-proxy", "a 'b"], [:], "a 'b"), (["--transport", "nats://a"], [:], "nats://a"),
      ([], ["AGENTANYCAST_OTLP_ENDPOINT": "127.0.0.1:4317"], "telemetry"),
      (["--kee=/a"], [:], "--kee"), (["--grpc-listen=tcp://here"], [:], "tcp://here"),
    ] as [([String], [String: String], String)])
  func refused(_ arguments: [String], _ environment: [String: String], _ word: String) {
    #expect { try read(arguments, environment) } throws: { "\($0)".contains(word) }
  }

  @Test(
    "A value that would have no effect is refused by its setting's name",
    arguments: [
      ("BOOTSTRAP_PEERS", "/ip4/127.0.0.1/tcp/4001", "bootstrap_peers"),
      ("DID_WEB", "example.org", "did_web"), ("DID_WEB", "https://example.org", "did_web"),
      ("DID_DNS_DOMAIN", "did:dns:example.org", "did_dns_domain"),
      ("BRIDGE_WEBHOOKS", "https://a.example", "bridge.webhooks"),
      ("BRIDGE_WEBHOOKS", "*.example", "bridge.webhooks"),
      ("OUTBOUND_HOSTS", "https://a.example", "outbound.hosts"),
      ("OUTBOUND_HOSTS", "a.example:x", "outbound.hosts"),
      ("OUTBOUND_PRIVATE_HOSTS", "10.0.0.0/33", "outbound.private_hosts"),
      ("OUTBOUND_CREDENTIALS", "a.example=/dev/null", "outbound.credentials"),
      ("OUTBOUND_CREDENTIALS", "https://a.example=secret", "outbound.credentials"),
    ])
  func mistyped(variable: String, value: String, name: String) {
    #expect { try read([], ["AGENTANYCAST_" + variable: value]) } throws: {
      "\($0)".contains(name) && !"\($0)".contains("secret")
    }
  }

  @Test(
    "MCP is spoken where AgentAnycast's flags and variables say",
    arguments: [
      (["--mcp"], [:], "stdio"), (["-mcp-listen", "stdio"], [:], "stdio"),
      (["--mcp=false"], [:], ""),
      (["--mcp-listen=:3100"], [:], "0.0.0.0:3100"),
      ([], ["AGENTANYCAST_MCP_LISTEN": "127.0.0.1:3100"], "127.0.0.1:3100"), ([], [:], ""),
    ] as [([String], [String: String], String)])
  func mcp(_ arguments: [String], _ environment: [String: String], _ place: String) throws {
    let settings = try read(arguments, environment)
    #expect((settings.speaksMcp ? "stdio" : settings.tools?.description ?? "") == place)
    #expect(settings.warnings.isEmpty != place.hasPrefix("0.0.0.0"))
  }

  @Test(
    "A file switches tools on with `enabled`, at this machine alone unless it says otherwise",
    arguments: [
      ("[mcp]\nenabled = true", "127.0.0.1:3000"), ("[mcp]\nlisten = \":3000\"", ""),
      ("[mcp]\nenabled = true\nlisten = \":3000\"", "0.0.0.0:3000"),
      ("[mcp]\nenabled = false\nlisten = \"stdio\"", ""),
      ("[mcp]\nenabled = true\nlisten = \"stdio\"", "stdio"),
      ("[anp]\nenabled = true", "127.0.0.1:8090"),
    ])
  func tools(text: String, place: String) throws {
    var values = Settings(schema: SidecarSchema.schema)
    try values.apply(toml: Array(text.utf8), path: "config.toml")
    let settings = try SidecarSettings(values, home: "/nowhere")
    let served = (settings.tools ?? settings.anp)?.description ?? ""
    #expect((settings.speaksMcp ? "stdio" : served) == place)
  }

  @Test("A second daemon of a user has what it keeps for itself, and no port or name of the first")
  func beside() throws {
    let first = try read(
      [
        "--mcp", "--bridge-listen=127.0.0.1:8080", "--anp-listen=127.0.0.1:8090",
        "--metrics-listen=127.0.0.1:9090", "--mcp-listen=127.0.0.1:3000",
      ], ["AGENTANYCAST_DID_WEB": "did:web:a.example", "AGENTANYCAST_DID_DNS_DOMAIN": "a.example"])
    let second = try #require(first.beside(2))
    #expect(second.calls == .unix(path: "/nowhere/.agentanycast/daemon.sock-2"))
    #expect(second.keyPath == "/nowhere/.agentanycast/key-2")
    let ports = [second.bridge, second.figures, second.tools, second.anp]
    #expect(ports == [nil, nil, nil, nil])
    #expect(second.webName + second.domainName == "")
    #expect(second.speaksMcp)
  }

  @Test("A file's rule is refused; the details of what is off are not")
  func file() throws {
    let off = Array("[transport.nats]\nenabled = false\nbroker = \"nats://b\"\n".utf8)
    #expect(try SidecarSchema.served(.init(off, name: "c"), path: "c").items.isEmpty)
    let rule = Array("[[policy.acl]]\nsource = \"*\"\nskill = \"echo\"\nallow = true\n".utf8)
    #expect { try SidecarSchema.served(.init(rule, name: "c"), path: "c") } throws: {
      "\($0)".contains("policies")
    }
  }
}
