internal import Base
internal import BaseCrypto
internal import Glibc
import Testing
internal import Tls

/// A folder with a root, an intermediate and a server's certificate, and the ways in which people save them.
private struct Shelf {
  let place = "/tmp/posthouse-shelf-\(UInt32.random(in: 0 ... .max))"

  init() throws {
    mkdir(place, 0o700)
    try run(
      """
      exec 2>/dev/null; set -e
      new() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $1.key -subj "/CN=$1" "${@:2}"; }
      new root -x509 -days 99 -out root.pem
      new middle -out middle.csr
      printf 'basicConstraints=critical,CA:TRUE' > ca.ext
      openssl x509 -req -in middle.csr -CA root.pem -CAkey root.key -days 99 -extfile ca.ext -out middle.pem
      new leaf -out leaf.csr
      openssl x509 -req -in leaf.csr -CA middle.pem -CAkey middle.key -days 9 -out leaf.pem
      cat leaf.pem middle.pem root.pem > chain.pem
      """)
  }

  func run(_ script: String) throws {
    try #require(system("cd \(place) && bash -c '\(script.replacing("'", with: "'\\''"))'") == 0)
  }

  func context(_ certificate: String, _ key: String) throws(TlsError) -> TlsServerContext {
    try TlsServerContext(
      TlsFiles(certificate: "\(place)/\(certificate)", key: "\(place)/\(key)"), protocols: [.h2])
  }

  func trouble(_ certificate: String, _ key: String) -> String? {
    do throws(TlsError) {
      _ = try context(certificate, key)
      return nil
    } catch {
      return error.description
    }
  }
}

@Suite("Certificates and keys as people save them", .timeLimit(.minutes(10)))
struct CertificateFileTests {
  @Test("forms that say the same are taken, and the key's certificate comes first") func taken()
    throws
  {
    let shelf = try Shelf()
    defer { system("rm -rf \(shelf.place)") }
    let forms = [
      "cat root.pem middle.pem leaf.pem", "cat leaf.pem root.pem leaf.pem middle.pem",
      "sed s/$/\\\\r/ chain.pem", "printf \"\\xef\\xbb\\xbf\"; cat chain.pem",
      "printf \"\\xff\\xfe\"; iconv -t UTF-16LE chain.pem", "sed \"s/^/    /\" chain.pem",
      "echo Bag Attributes; cat leaf.key leaf.pem; echo from: somebody; cat middle.pem root.pem",
      "awk 1 ORS=\"\\\\\\\\n\" chain.pem",
    ]
    for form in forms {
      try shelf.run("(\(form)) > form.pem")
      let chain = try KeyedChain(
        certificate: "\(shelf.place)/form.pem", key: "\(shelf.place)/leaf.key")
      #expect(chain.certificates.map(\.subject) == ["leaf", "middle", "root"], "\(form)")
      #expect(shelf.trouble("form.pem", "leaf.key") == nil, "\(form)")
    }
    try shelf.run(
      """
      openssl x509 -in leaf.pem -outform DER -out leaf.der; openssl pkey -in leaf.key -outform DER -out key.der
      openssl ec -in leaf.key -out old.key 2>/dev/null; openssl x509 -in leaf.pem -trustout -out trusted.pem
      cat leaf.key chain.pem > both.pem
      """)
    for (certificate, key) in [
      ("leaf.der", "key.der"), ("leaf.pem", "old.key"), ("trusted.pem", "leaf.key"),
      ("both.pem", "both.pem"),
    ] { #expect(shelf.trouble(certificate, key) == nil, "\(certificate) \(key)") }
  }

  @Test(
    "what cannot be used gets a sentence with file, cause and cure",
    arguments: [
      ("cp leaf.key c; cp leaf.pem k", ["c: ", "no certificate, but a private key", "exchanged"]),
      ("cp leaf.pem c; cp leaf.pem k", ["k: ", "no private key, but a certificate"]),
      ("cp leaf.pem c; cp root.key k", ["does not belong to certificate"]),
      ("cp leaf.csr c; cp leaf.key k", ["request for a certificate"]),
      (": > c; cp leaf.key k", ["c: the file is empty"]),
      ("cp leaf.key k", ["there is no file", "/c"]),
      ("head -5 leaf.pem > c; cp leaf.key k", ["cut off"]),
      ("sed s/MII/M!I/ leaf.pem > c; cp leaf.key k", ["damaged", "line 1"]),
      ("base64 leaf.pem > c; cp leaf.key k", ["base64 -d"]),
      ("sed 1d leaf.pem > c; cp leaf.key k", ["-----BEGIN CERTIFICATE-----"]),
      (
        "openssl pkcs12 -export -in leaf.pem -inkey leaf.key -passout pass: -out c; cp c k",
        ["PKCS #12", "openssl pkcs12 -in /tmp"]
      ),
      (
        "openssl crl2pkcs7 -nocrl -certfile leaf.pem -out c; cp leaf.key k",
        ["PKCS #7", "-print_certs"]
      ),
      (
        "cp leaf.pem c; openssl pkey -in leaf.key -aes256 -passout pass:x -out k",
        ["k: ", "encrypted", "openssl pkey -in /tmp"]
      ),
      (
        "cp leaf.pem c; openssl pkcs8 -topk8 -in leaf.key -passout pass:x -outform DER -out k",
        ["encrypted"]
      ),
      (
        "cp leaf.pem c; openssl ec -in leaf.key -aes256 -passout pass:x -out k 2>/dev/null",
        ["encrypted"]
      ),
    ] as [(String, [String])])
  func refused(_ script: String, _ words: [String]) throws {
    let shelf = try Shelf()
    defer { system("rm -rf \(shelf.place)") }
    try shelf.run(script)
    let trouble = try #require(shelf.trouble("c", "k"))
    for word in words { #expect(trouble.contains(word), "\(trouble)") }
  }

  @Test("a new file that has expired leaves the old one in use; what ends first is told")
  func succession() throws {
    let shelf = try Shelf()
    defer { system("rm -rf \(shelf.place)") }
    try shelf.run("cp chain.pem c; cp leaf.key k")
    let context = try shelf.context("c", "k")
    let before = try #require(context.certificates.first)
    #expect(before.certificate.subject == "leaf" && before.path == "\(shelf.place)/c")
    try shelf.run(
      """
      mkdir ca; : > ca/index; echo 01 > ca/serial
      cat > ca.cnf <<END
      [ca]
      default_ca=x
      [x]
      database=ca/index
      serial=ca/serial
      new_certs_dir=ca
      default_md=sha256
      policy=p
      [p]
      commonName=supplied
      END
      openssl ca -batch -config ca.cnf -selfsign -keyfile leaf.key -in leaf.csr -out c -notext \
        -startdate 20250101000000Z -enddate 20250201000000Z 2>/dev/null
      """)
    let trouble = #expect(throws: TlsError.self) { try context.reload() }
    #expect(trouble?.description.contains("expired on 2025-02-01") == true)
    #expect(context.certificates == [before])
    // Alone it is taken, and told: nothing better is there.
    #expect(
      try shelf.context("c", "k").certificates.first?.certificate.age(at: .distantFuture)
        == .expired)
  }
}
