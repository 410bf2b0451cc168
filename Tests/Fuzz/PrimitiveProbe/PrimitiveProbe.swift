internal import Base
internal import BaseCrypto
internal import Digest
internal import Json
internal import MLSCrypto
internal import ModuleHost
internal import Patterns

/// Runs the primitive that the host names, for Tests/System/clients/module_primitives.py. A refusal gives no result.
@_expose(wasm, "primitive") @_cdecl("primitive")
public func primitive(suite: UInt16) {
  guard let result = try? run(text(), CipherSuite(rawValue: suite)!) else { return }
  _ = try? HostQuestion.ask("result", data: result)
}

// Each of these takes the next argument.
private func bytes() -> [UInt8] { (try? HostQuestion.ask("argument"))! }
private func text() -> String { String(decoding: bytes(), as: UTF8.self) }
private func number() -> Int { Int(text())! }
private func secret() -> Secret { Secret(bytes()) }

private func shown(_ secret: Secret) -> [UInt8] { secret.readable(0..<secret.count) }

private func run(_ name: String, _ suite: CipherSuite) throws(CryptoFault) -> [UInt8]? {
  func pair() throws(CryptoFault) -> KeyPair {
    let own = secret()
    return KeyPair(publicKey: try suite.publicKey(of: own), secret: own)
  }

  switch name {
  case "process": HostProcess.current = HostProcess(JsonValue(parsing: bytes())!)
  case "reseed": bytes().withUnsafeBytes { Random.reseed($0) }
  case "random": return Random.bytes(number())
  case "forget": return suite.mac(Secret.random(number()), [])
  case "sha1": return sha1(bytes())
  case "sha256": return sha256(bytes())
  case "hmac": return hmacSHA256(key: bytes(), bytes())
  case "equal": return constantTimeEqual(bytes(), bytes()) ? [] : nil
  case "hash": return suite.hash(bytes())
  case "mac": return suite.mac(secret(), after: bytes(), bytes()[...])
  case "hkdf":
    return shown(
      suite.expand(suite.extract(salt: secret(), secret()), info: bytes(), count: number()))
  case "seal": return try suite.seal(secret(), nonce: bytes(), associated: bytes(), bytes())
  case "open": return shown(try suite.open(secret(), nonce: bytes(), associated: bytes(), bytes()))
  case "open_payload":
    return try suite.openPayload(secret(), nonce: bytes(), associated: bytes(), bytes()[...])
  case "public_key": return try pair().publicKey
  case "derive_key_pair": return try suite.deriveKeyPair(secret()).publicKey
  case "import_secret": return shown(try suite.importSecret(bytes(), with: pair(), label: text()))
  case "export_secret":
    let (encapsulated, exported) = try suite.exportSecret(to: bytes(), label: text())
    return encapsulated + shown(exported)
  case "sign": return Ed25519Key(seed: secret()).map { $0.publicKey + $0.sign(bytes()) }
  case "verify": return Ed25519.verify(signature: bytes(), of: bytes(), key: bytes()) ? [] : nil
  case "sign_labeled": return try SignatureKey(suite, secret()).sign(text(), bytes())
  case "verify_labeled":
    return SignedContent(bytes(), text(), bytes(), by: bytes()).isValid(suite) ? [] : nil
  case "match": return Array(match(text(), text()).utf8)
  case "copy": return copies(of: bytes(), removing: number())
  case "add": return Array(String(number() + number()).utf8)
  case "index": return [bytes()[number()]]
  case "allocate": return sha256([UInt8](repeating: 0, count: number()))
  default: invariantFailure("no primitive \(name)")
  }
  return []
}

private func copies(of original: [UInt8], removing count: Int) -> [UInt8] {
  var copy = original
  copy.removeFirst(count)
  copy += copy
  copy += original.dropFirst()
  copy += Array(original.suffix(2))
  copy += original.withUnsafeBytes { Array($0[1...]) }
  copy.append(copy.removeFirst())
  return copy
}

private func match(_ source: String, _ subject: String) -> String {
  var steps = 5_000_000
  do throws(PatternError) {
    return try Pattern(source).matches(subject, steps: &steps).map { $0 ? "yes" : "no" }
      ?? "too costly"
  } catch {
    return error.description
  }
}
