import Base
import Glibc
import Json
import Loop
import Report
import Settings
import Store
import TestKit
import Testing
import Token

@testable import Accounts
@testable import HttpApi
@testable import NodeCore
@testable import Operations
@testable import Relay

/// Agents and key packages as clients see them: over HTTP, at a running node.
@Suite("The directory of agents over HTTP", .timeLimit(.minutes(10)), .serialized)
struct AgentApiTests {
  /// A node, which keeps its directory when it starts anew, and requests to it.
  private final class Running {
    private let folder: TestFolder
    private(set) var host: NodeHost

    init() throws {
      folder = try TestFolder()
      host = try Running.start(folder.path)
    }
    deinit { host.drain() }

    private static func start(_ folder: String) throws -> NodeHost {
      let settings = try nodeSettings(
        [
          "--data", folder, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0", "--registry", "off",
          "--set", "loops=2", "--set", "rate.requests=10000", "--set", "rate.requests_burst=10000",
        ])
      return try NodeHost(settings: settings, log: .silent)
    }

    /// As a backup that is put back: with the mark of one.
    func restart(isBackup: Bool = false) throws {
      host.drain()
      if isBackup { try BackupMark(taken: Timestamp.now()).write(in: folder.path) }
      host = try Running.start(folder.path)
    }

    func tenant(_ org: String) throws -> String {
      let answer = Lock<Result<TokenReply, Fault>?>(nil)
      let request = TokenRequest(.admin(actor: "test"), .createTenant(org: org, withKey: true))
      host.tokenHost.submit(request, from: host.loops[1]) { result in
        answer.withLock { $0 = result }
      }
      try awaitThat { answer.withLock { $0 != nil } }
      guard case .tenantCreated(_, _, let key?) = try answer.withLock({ try $0!.get() }) else {
        throw Fault(.internal)
      }
      return key
    }

    /// One request on a connection of its own.
    func call(
      _ method: String, _ path: String, _ key: String, _ body: String = ""
    ) throws -> (status: Int, body: [String: JsonValue]) {
      let port = try #require(UInt16(host.addresses.http.split(separator: ":").last ?? ""))
      let line = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
      defer { close(line) }
      var address = sockaddr_in()
      address.sin_family = sa_family_t(AF_INET)
      address.sin_port = port.bigEndian
      address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
      let status = withUnsafePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
          connect(line, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
        }
      }
      try #require(status == 0)
      let text =
        "\(method) \(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAuthorization: Bearer \(key)\r\n"
        + "Content-Length: \(body.utf8.count)\r\n\r\n\(body)"
      var out = Array(text.utf8)
      while !out.isEmpty {
        let sent = send(line, out, out.count, Int32(MSG_NOSIGNAL))
        try #require(sent > 0)
        out.removeFirst(sent)
      }
      var came: [UInt8] = []
      var part = [UInt8](repeating: 0, count: 64 << 10)
      while case let count = recv(line, &part, part.count, 0), count > 0 { came += part[..<count] }
      let answer = String(decoding: came, as: UTF8.self)
      let end = try #require(answer.firstRange(of: "\r\n\r\n"))
      guard
        case .object(let members)? = JsonValue(parsing: Array(answer[end.upperBound...].utf8))
      else { throw Fault(.internal, answer) }
      return (
        Int(answer.split(separator: " ")[1])!,
        Dictionary(uniqueKeysWithValues: members.map { ($0.name, $0.value) })
      )
    }
  }

  private static let did = "did:web:agent.example.com"
  private static let path = "/v1/agents/did%3Aweb%3Aagent.example.com"

  private func package(_ number: UInt64) -> String {
    let now = UInt64(Timestamp.now().nanoseconds / 1_000_000_000)
    let lifetime = (first: now - 3_600, last: now + 84 * 86_400)
    return StandardBase64.encode(
      KeyPackageSample(Self.did, number, lifetime: lifetime).bytes)
  }

  private func stock(_ available: Int64, _ hasLastResort: Bool) -> JsonValue {
    .object([
      ("available", .integer(available)), ("low_water", .integer(10)),
      ("last_resort", .bool(hasLastResort)),
    ])
  }

  @Test("An agent is registered, read, changed in parts, listed and ended")
  func agents() throws {
    let node = try Running()
    let key = try node.tenant("acme")
    let body = #"""
      {"did":"did:web:agent.example.com","display_name":"Scout","capabilities":["chat"],
       "metadata":{"b":[1,{"c":null}],"a":"é"},"comment":"ignored"}
      """#
    let made = try node.call("POST", "/v1/agents", key, body)
    #expect(made.status == 201 && made.body["did"] == .string(Self.did))
    #expect(made.body["metadata"]?.bytes == Array(#"{"b":[1,{"c":null}],"a":"é"}"#.utf8))
    #expect(made.body["endpoint"] == .null && made.body["public"] == .bool(false))
    #expect(made.body["key_packages"] == stock(0, false))
    #expect(try node.call("POST", "/v1/agents", key, body).status == 200)
    let changed = try node.call(
      "PUT", Self.path, key, #"{"endpoint":"https://a","display_name":null}"#)
    #expect(changed.status == 200 && changed.body["endpoint"] == .string("https://a"))
    #expect(changed.body["display_name"] == .string(""))
    #expect(changed.body["capabilities"] == .array([.string("chat")]))
    #expect(try node.call("PUT", Self.path, key).body == changed.body)
    try node.restart()
    #expect(try node.call("GET", Self.path, key).body == changed.body)
    let list = try node.call("GET", "/v1/agents?capability=chat&limit=50&offset=0", key)
    guard case .array(let rows)? = list.body["agents"] else { throw Fault(.internal) }
    #expect(rows.count == 1 && list.body["total"] == .integer(1))
    let ended = try node.call("DELETE", Self.path, key)
    #expect(ended.status == 200 && ended.body["status"] == .string("deactivated"))
    for method in ["GET", "PUT", "DELETE"] {
      let gone = try node.call(method, Self.path, key)
      #expect(gone.status == 404 && gone.body["code"] == .string("not_found"))
    }
    for wrong in [
      #"{}"#, #"{"did":5}"#, #"{"did":"a","capabilities":"chat"}"#, #"{"did":"a","metadata":[]}"#,
      #"{"did":"a","public":"yes"}"#, #"{"did":"a","capability":["chat"]}"#, #"{"did":""}"#,
    ] { #expect(try node.call("POST", "/v1/agents", key, wrong).status == 400, "\(wrong)") }
  }

  @Test("Key packages are uploaded, refused by their places, and taken once")
  func keyPackages() throws {
    let node = try Running()
    let key = try node.tenant("acme")
    let other = try node.tenant("bob")
    _ = try node.call("POST", "/v1/agents", key, #"{"did":"\#(Self.did)"}"#)
    let packages = Self.path + "/key-packages"
    let upload =
      #"{"key_packages":["\#(package(1))","no base64","\#(package(2))"],"last_resort":"\#(package(3))"}"#
    let added = try node.call("POST", packages, key, upload)
    #expect(added.status == 201 && added.body["stored"] == .integer(3))
    #expect(added.body["key_packages"] == stock(2, true))
    guard case .array(let refused)? = added.body["refused"], refused.count == 1,
      case .object(let why) = refused[0]
    else { throw Fault(.internal) }
    #expect(why[0].value == .integer(1) && why[2].value == .string("bad_request"))
    // A repeated upload stores nothing.
    let again = try node.call("POST", packages, key, #"{"key_packages":["\#(package(1))"]}"#)
    #expect(again.status == 409 && again.body["key_packages"] == stock(2, true))
    let worse = try node.call("POST", packages, key, upload)
    #expect(worse.status == 400 && worse.body["code"] == .string("bad_request"))
    var got: Set<[UInt8]> = []
    for number in 0..<4 {
      let taken = try node.call("POST", packages + "/take", key)
      #expect(taken.status == 200 && taken.body["last_resort"] == .bool(number >= 2))
      #expect(taken.body["key_packages"] == stock(Int64(max(0, 1 - number)), true))
      got.insert(try #require(taken.body["key_package"]).bytes)
      if number == 0 { try node.restart() }
    }
    #expect(got.count == 3)
    for (suite, status) in [("1", 200), ("2", 404), ("0", 400), ("65536", 400), ("\"1\"", 400)] {
      let body = #"{"cipher_suite":\#(suite)}"#
      #expect(try node.call("POST", packages + "/take", key, body).status == status, "\(suite)")
    }
    let named = #"{"tenant":"acme"}"#
    #expect(try node.call("POST", packages + "/take", other, named).status == 404)
    #expect(try node.call("GET", Self.path + "?tenant=acme", other).status == 404)
    _ = try node.call("PUT", Self.path, key, #"{"public":true}"#)
    let taken = try node.call("POST", packages + "/take", other, named)
    #expect(taken.status == 200 && taken.body["key_packages"] == nil)
    #expect(try node.call("GET", Self.path + "?tenant=acme", other).status == 200)
    #expect(try node.call("DELETE", packages, key).body["available"] == .integer(0))
    #expect(try node.call("POST", packages + "/take", key).status == 404)
    #expect(try node.call("GET", packages, key).body["last_resort"] == .bool(false))
  }

  @Test("A node that is put back from a backup gives out no package that waited in it")
  func backup() throws {
    let node = try Running()
    let key = try node.tenant("acme")
    _ = try node.call("POST", "/v1/agents", key, #"{"did":"\#(Self.did)"}"#)
    let packages = Self.path + "/key-packages"
    let upload = #"{"key_packages":["\#(package(1))"],"last_resort":"\#(package(2))"}"#
    #expect(try node.call("POST", packages, key, upload).status == 201)
    try node.restart(isBackup: true)
    #expect(try node.call("GET", packages, key).body["available"] == .integer(0))
    #expect(try node.call("POST", packages + "/take", key).body["last_resort"] == .bool(true))
    #expect(try node.call("POST", packages, key, upload).status == 409)
  }

  @Test("Bodies of joins and invites: either name of the token, and for whom it is")
  func federation() throws {
    func action(_ route: ApiRouter.Route, _ body: String) throws -> TokenAction? {
      try ApiRouter.action(route, "POST", query: ApiQuery(""), body: Array(body.utf8))
    }
    let rest = #""channel":"a/b/c","key_package":"AAEABQ==","identity":"x""#
    for name in ["token", "federation_token"] {
      guard case .join(_, "t", _, _)? = try action(.join, #"{"\#(name)":"t",\#(rest)}"#) else {
        throw Fault(.internal)
      }
    }
    for wrong in ["{\(rest)}", #"{"token":"t","federation_token":"t",\#(rest)}"#] {
      #expect(throws: Fault.self) { try action(.join, wrong) }
    }
    guard
      case .createFederationInvite("a/b/c", 1, 3_600, "bob")? = try action(
        .invites, #"{"channel":"a/b/c","federation":true,"tenant":"bob"}"#),
      case .createInvite? = try action(.invites, #"{"channel":"a/b/c","federation":false}"#)
    else { throw Fault(.internal) }
    #expect(throws: Fault.self) { try action(.invites, #"{"channel":"a/b/c","tenant":"bob"}"#) }
  }
}
