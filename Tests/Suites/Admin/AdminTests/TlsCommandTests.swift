import Base
import BaseCrypto
import Foundation
import Testing

@testable import Control

/// A directory that goes with the test.
private final class Place {
  let path = "/tmp/posthouse-tls-\(UInt32.random(in: 0 ... .max))"
  init() {
    try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }
  deinit { try? FileManager.default.removeItem(atPath: path) }

  func mode(_ name: String) throws -> Int {
    let facts = try FileManager.default.attributesOfItem(atPath: "\(path)/\(name)")
    return try #require(facts[.posixPermissions] as? Int)
  }
  func text(_ name: String) throws -> String {
    try String(contentsOfFile: "\(path)/\(name)", encoding: .utf8)
  }
  func write(_ name: String, _ bytes: [UInt8]) throws {
    try Data(bytes).write(to: URL(fileURLWithPath: "\(path)/\(name)"))
  }
}

private func run(_ line: String) -> (code: ExitCode, output: String, error: String) {
  let shell = Shell()
  let code = shell.run(line)
  #expect(shell.link.asked.isEmpty, "no node is asked")
  return (code, shell.terminal.output, shell.terminal.error)
}

private func object(_ text: String) throws -> [String: Any] {
  try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
}

@Suite(.timeLimit(.minutes(10))) struct TlsCommandTests {
  @Test("An authority, a node's certificate, and what they say")
  func make() throws {
    let place = Place()
    let ca = "\(place.path)/ca"
    let made = run("tls init --dir \(ca) --name prod --days 100 -o json")
    #expect(made.code == .done && made.error == "")
    let authority = try object(made.output)
    #expect(authority["kind"] as? String == "cluster authority")
    #expect(authority["cluster"] as? String == "prod" && authority["state"] as? String == "valid")
    #expect(authority["key_file"] as? String == "\(ca)/ca.key")
    for name in ["ca/ca.key", "ca/ca.pem"] { #expect(try place.mode(name) == 0o600) }
    #expect(try place.mode("ca") == 0o700)
    #expect(!made.output.contains("PRIVATE"))

    let out = "\(place.path)/n1"
    let issued = run(
      "tls issue --dir \(ca) --node n1 --node-id 00000000000000ab --host a.example.org,10.0.0.1 "
        + "--host ::1 --days 10 --out \(out) -o json")
    #expect(issued.code == .done && issued.error == "")
    let node = try object(issued.output)
    #expect(node["subject"] as? String == "n1" && node["node_id"] as? String == "00000000000000ab")
    #expect(node["hosts"] as? [String] == ["a.example.org", "10.0.0.1", "::1"])
    #expect(node["days_left"] as? Int == 9 || node["days_left"] as? Int == 10)
    for name in ["ca.pem", "node.pem", "node.key"] {
      #expect(try place.mode("n1/\(name)") == 0o600)
    }
    #expect(try place.text("n1/ca.pem") == place.text("ca/ca.pem"))
    #expect(!FileManager.default.fileExists(atPath: "\(out)/ca.key"))

    let shown = run("tls show \(out)/node.pem")
    #expect(shown.code == .done)
    for word in ["n1", "prod", "00000000000000ab", "a.example.org, 10.0.0.1, ::1", "days left"] {
      #expect(shown.output.contains(word), "\(shown.output)")
    }
    #expect(run("tls show \(out)/node.pem -o name").output == "00000000000000ab\n")
    #expect(run("tls show \(out)/ca.pem -o name").output == "prod\n")
  }

  @Test("Nothing is replaced without a word, and a renewal keeps the node's id")
  func replace() throws {
    let place = Place()
    let ca = "\(place.path)/ca"
    let out = "\(place.path)/n1"
    #expect(run("tls init --dir \(ca) --name prod").code == .done)
    #expect(run("tls issue --dir \(ca) --node n1 --out \(out)").code == .done)
    let before = ["ca/ca.pem", "ca/ca.key", "n1/node.pem", "n1/node.key"]
    let texts = try before.map { try place.text($0) }
    for line in ["tls init --dir \(ca)", "tls issue --dir \(ca) --node n1 --out \(out)"] {
      let refused = run(line)
      #expect(refused.code == .refused && refused.error.contains("(not_confirmed)"))
    }
    #expect(try before.map { try place.text($0) } == texts, "nothing was touched")

    let id = run("tls show \(out)/node.pem -o name").output
    #expect(run("tls issue --dir \(ca) --node n1 --out \(out) --yes").code == .done)
    #expect(run("tls show \(out)/node.pem -o name").output == id)
    #expect(try place.text("n1/node.key") != texts[3], "the key is a fresh one")
    #expect(run("tls issue --dir \(ca) --node n2 --out \(out) --yes").code == .done)
    #expect(run("tls show \(out)/node.pem -o name").output != id, "another node has another id")
    let old = try place.text("ca/ca.pem")
    #expect(run("tls init --dir \(ca) --yes").code == .done)
    #expect(run("tls show \(ca)/ca.pem -o name").output == "prod\n", "the name stays")
    #expect(try place.text("ca/ca.key") != texts[1])
    // While the authority changes: the new one signs, nodes take both.
    try place.write("ca/ca.pem", Array((try place.text("ca/ca.pem") + old).utf8))
    #expect(run("tls issue --dir \(ca) --node n2 --out \(out) --yes").code == .done)
    #expect(try place.text("n1/ca.pem").hasSuffix(old))
    #expect(run("tls show \(out)/ca.pem").output.contains("The file holds 1 more: prod."))
  }

  @Test(
    "Mistakes end with the code of their kind",
    arguments: [
      ("tls issue --dir CA --out X", ExitCode.usage, "tls issue requires --node NODE_NAME"),
      ("tls issue --dir CA --node n1", .usage, "tls issue requires --out CERTDIR"),
      ("tls issue --dir CA --node n1 --node-id 12 --out X", .usage, "16 hex digits"),
      (
        "tls issue --dir CA --node n1 --node-id 0000000000000000 --out X", .usage, "zero is no id"
      ),
      ("tls issue --dir CA --node n1 --host a,,b --out X", .usage, "neither a host name"),
      ("tls issue --dir CA --node n1 --host a/b --out X", .usage, "neither a host name"),
      ("tls issue --dir CA --node n1 --days 0 --out X", .usage, "1 to 36500 days"),
      ("tls issue --dir CA --node n1 --out CA", .usage, "belongs on no node"),
      ("tls issue --dir NONE --node n1 --out X", .notFound, "posthouse tls init --dir"),
      ("tls init --dir X --name Prod", .usage, "no cluster name"),
      ("tls init --dir X --days 99999999999", .usage, "1 to 36500 days"),
      ("tls show NONE", .notFound, "there is no file"),
      ("tls show CA/ca.key", .failed, "holds no certificate"),
      ("tls show CA", .failed, "cannot read"),
    ])
  func mistakes(_ line: String, _ code: ExitCode, _ message: String) throws {
    let place = Place()
    #expect(run("tls init --dir \(place.path)/CA").code == .done)
    let words = line.split(separator: " ").map { word in
      ["CA", "X", "NONE"].contains { word == $0 || word.hasPrefix($0 + "/") }
        ? "\(place.path)/\(word)" : String(word)
    }
    let ended = run(words.joined(separator: " "))
    #expect(ended.code == code && ended.error.contains(message), "\(ended)")
    #expect(ended.output == "")
    #expect(!FileManager.default.fileExists(atPath: "\(place.path)/X"), "nothing was written")
  }

  @Test(
    "A certificate past its time is told, and scripts see it",
    arguments: [
      (-20, 10, ExitCode.failed, "EXPIRED", "expired"),
      (-9, 10, .done, "Expires soon", "ends_soon"),
      (2, 10, .failed, "NOT YET VALID", "not_yet_valid"), (-1, 10, .done, "days left", "valid"),
    ])
  func age(_ made: Int64, _ days: Int, _ code: ExitCode, _ words: String, _ state: String) throws {
    let place = Place()
    let now = Instant(nanoseconds: Int64(Date().timeIntervalSince1970) * 1_000_000_000)
    let authority = try ClusterCA.make(
      cluster: "prod", at: now + .seconds(-100 * 86_400))
    let node = try authority.issue(
      node: NodeID(1), name: "n1", days: days, at: now + .seconds(made * 86_400))
    try place.write("node.pem", node.certificatePem)
    let shown = run("tls show \(place.path)/node.pem")
    #expect(shown.code == code && shown.output.contains(words), "\(shown)")
    #expect(
      (shown.output.contains("posthouse tls issue --node n1"))
        == (state == "expired" || state == "ends_soon"))
    let json = run("tls show \(place.path)/node.pem -o json")
    #expect(json.code == code)
    #expect(try object(json.output)["state"] as? String == state)
  }

  @Test("A renewal keeps all that no option changes, and refuses another cluster's CA")
  func renewal() throws {
    let place = Place()
    func issue(_ ca: String, _ options: String = "") throws -> String {
      let line = "tls issue --dir \(place.path)/\(ca) --out \(place.path)/n1 --yes \(options)"
      #expect(run(line).code == (ca == "other" ? .conflict : .done))
      let made = try CertificateFile.certificates(place.path + "/n1/node.pem")[0]
      #expect(made.node?.node == NodeID(7) && made.node?.cluster == "prod")
      return
        "\(made.subject) \(made.hosts.count) \((made.notAfter - made.notBefore).wholeSeconds / 86_400)"
    }
    for options in ["ca --name prod", "other", "ending --name prod --days 3"] {
      #expect(run("tls init --dir \(place.path)/\(options)").code == .done)
    }
    #expect(try issue("ca", "--node a --node-id 0000000000000007 --host h,::1 --days 9") == "a 2 9")
    #expect(try issue("ca") == "a 2 9")
    #expect(try issue("other", "--days 5") == "a 2 9")
    #expect(try issue("ca", "--node b --node-id 0000000000000007 --days 20") == "b 2 20")
    #expect(try issue("ca", "--no-hosts") == "b 0 20")
    #expect(try issue("ending") == "b 0 3")
    #expect(try issue("ca") == "b 0 365")
  }

  @Test("Only the cluster's own CAs are replaced in a credential or a card") func embedded() throws
  {
    let cas = try ["prod", "prod", "other"].map {
      try ClusterCA.make(cluster: $0, at: .zero + .seconds(1 << 30)).own.certificate.der
    }
    #expect(EmbeddedCAs.updated(cas, to: [cas[1]]) == [cas[1], cas[2]])
    #expect(EmbeddedCAs.updated([cas[2], cas[1]], to: [cas[1]]) == nil)
    #expect(EmbeddedCAs.updated([cas[2]], to: [cas[1]]) == nil)
    #expect(EmbeddedCAs.updated(cas, to: []) == nil)
  }

  @Test("A key that others can read is not used")
  func openKey() throws {
    let place = Place()
    #expect(run("tls init --dir \(place.path)").code == .done)
    try FileManager.default.setAttributes(
      [.posixPermissions: 0o644], ofItemAtPath: "\(place.path)/ca.key")
    let ended = run("tls issue --dir \(place.path) --node n1 --out \(place.path)/n1")
    #expect(ended.code == .failed && ended.error.contains("chmod 600"))
  }

  @Test(
    "OpenSSL takes what we make",
    .enabled(if: access("/usr/bin/openssl", X_OK) == 0, "SKIPPED: there is no program openssl"))
  func openssl() throws {
    let place = Place()
    let ca = "\(place.path)/ca"
    let out = "\(place.path)/n1"
    #expect(run("tls init --dir \(ca) --name prod").code == .done)
    #expect(
      run(
        "tls issue --dir \(ca) --node n1 --node-id 00000000000000ab --host a.example.org,10.0.0.1 "
          + "--out \(out)"
      ).code == .done)
    func openssl(_ line: String) throws -> String {
      let program = Process()
      program.executableURL = URL(fileURLWithPath: "/usr/bin/openssl")
      program.arguments = line.split(separator: " ").map(String.init)
      let pipe = Pipe()
      program.standardOutput = pipe
      program.standardError = pipe
      try program.run()
      let bytes = pipe.fileHandleForReading.readDataToEndOfFile()
      program.waitUntilExit()
      let text = String(decoding: bytes, as: UTF8.self)
      #expect(program.terminationStatus == 0, "\(text)")
      return text
    }
    for purpose in ["sslserver", "sslclient"] {
      let verified = try openssl(
        "verify -x509_strict -purpose \(purpose) -CAfile \(out)/ca.pem \(out)/node.pem")
      #expect(verified.contains("node.pem: OK"))
    }
    let node = try openssl("x509 -in \(out)/node.pem -noout -text -nameopt oneline")
    for words in [
      "Version: 3", "Issuer: O = Posthouse cluster CA, CN = prod", "Subject: CN = n1",
      "URI:posthouse://prod/node/00000000000000ab, DNS:a.example.org, IP Address:10.0.0.1",
      "TLS Web Server Authentication, TLS Web Client Authentication", "CA:FALSE",
      "Digital Signature", "ASN1 OID: prime256v1", "ecdsa-with-SHA256",
    ] { #expect(node.contains(words), "\(words) is missing in \(node)") }
    let authority = try openssl("x509 -in \(ca)/ca.pem -noout -text")
    for words in ["CA:TRUE, pathlen:0", "Certificate Sign", "URI:posthouse://prod"] {
      #expect(authority.contains(words), "\(words) is missing in \(authority)")
    }
    #expect(try openssl("pkey -in \(out)/node.key -noout -check").contains("Key is valid"))
  }
}

@Suite struct TlsClusterTests {
  private let place = Place()

  private func cluster(_ options: String, ca: String = "ca") -> ExitCode {
    run("tls cluster --dir \(place.path)/\(ca) --out \(place.path)/out \(options)").code
  }

  private func certificate(_ name: String) throws -> Certificate {
    let path = "\(place.path)/out/\(name)"
    return try KeyedChain(certificate: path + ".pem", key: path + ".key").certificates[0]
  }

  @Test(
    "A second run issues only what is missing, damaged or past half of its life, and keeps the ids")
  func again() throws {
    #expect(cluster("--nodes a,b,c") == .done)
    let a = try certificate("a")
    let b = try certificate("b")
    try place.write("out/b.pem", [])
    let made = try CertificateFiles.loadCA(place.path + "/ca").0.issue(
      node: NodeID(7), name: "c", days: 1, at: a.notBefore + .seconds(-81_000))
    try place.write("out/c.pem", made.certificatePem)
    try PrivateFile.write(place.path + "/out/c.key", made.keyPem)
    #expect(cluster("--nodes a,b,c,d") == .done)
    #expect(try certificate("a") == a && certificate("d").subject == "d")
    #expect(try certificate("b").node?.node == b.node?.node)
    #expect(try certificate("c") != made.certificate && certificate("c").node?.node == NodeID(7))
    #expect(cluster("--nodes a --host {node}.example.org") == .done)
    #expect(try certificate("a").hosts == ["a.example.org"])
  }

  @Test("A new CA takes over once the nodes trust it, and keeps hosts and lifetimes")
  func newCA() throws {
    #expect(cluster("--nodes a --host {node}.example.org --days 9") == .done)
    let a = try certificate("a")
    #expect(try cluster("--nodes a") == .done && certificate("a") == a)
    #expect(run("tls init --dir \(place.path)/new").code == .done)
    let old = try place.text("ca/ca.pem")
    let new = try place.text("new/ca.pem")
    try place.write("new/ca.pem", Array((new + old).utf8))
    #expect(cluster("--nodes a", ca: "new") == .conflict)
    try place.write("out/ca.pem", Array((old + new).utf8))
    #expect(cluster("--nodes a", ca: "new") == .done)
    let next = try certificate("a")
    #expect(next != a && next.hosts == a.hosts && next.node?.node == a.node?.node)
    #expect(next.notAfter - next.notBefore == a.notAfter - a.notBefore)
    #expect(cluster("--nodes a") == .conflict)
  }

  @Test("Wrong names, another cluster's name and a lost CA change nothing")
  func refusals() throws {
    #expect(cluster("--nodes a") == .done)
    let before = try place.text("out/ca.pem") + place.text("out/a.pem")
    for names in ["a,a", "a,,b", "ca", "../a"] { #expect(cluster("--nodes \(names)") == .usage) }
    #expect(cluster("--nodes a", ca: "out") == .usage)
    #expect(cluster("--nodes a --name other") == .conflict)
    #expect(cluster("--nodes a", ca: "lost") == .conflict)
    #expect(try place.text("out/ca.pem") + place.text("out/a.pem") == before)
  }
}
