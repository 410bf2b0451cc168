public import Base
internal import Codec
internal import Json
public import TrustMessages

/// A JSON Web Key Set (RFC 7517 section 5). Each entry is either among `keys` or among `skipped`.
///
/// A set with a private key is refused. An entry is skipped if it is not for signatures, belongs to another Entra directory, is
/// malformed, or has an unsupported type, curve, algorithm or size. Keys for encryption and for X.509-SVIDs cause no warning.
public struct KeySet: Sendable {
  public private(set) var keys: [TrustKey] = []
  public private(set) var skipped: [TrustSkippedKey] = []

  /// Throws `bad_request` with the cause and its position.
  public init(_ bytes: [UInt8], of issuer: String) throws(Fault) {
    try demand(
      bytes.count <= TrustLimits.keySetBytes, "a JWKS has at most \(TrustLimits.keySetBytes) bytes")
    let document = try JsonValue(document: bytes, named: "the JWKS")
    guard case .array(let listed)? = document["keys"] else {
      throw Fault(.badRequest, "the keys are not a JWKS, \(Self.mistake(in: document))")
    }
    try demand(
      listed.count <= TrustLimits.keys,
      "a JWKS has at most \(TrustLimits.keys) keys, not \(listed.count)")
    for (position, entry) in zip(UInt32(1)..., listed.map(WebKey.init)) {
      try demand(
        !entry.isPrivate,
        "the JWKS has a private key at position \(position): only public keys belong in it")
      do throws(WebKey.Unusable) {
        keys.append(try entry.key(of: issuer))
      } catch {
        skipped.append(
          TrustSkippedKey(
            position: position, id: entry.id, reason: error.reason, hasOtherUse: error.hasOtherUse))
      }
    }
    try demand(
      TrustIssuer(keys: keys, skippedKeys: skipped).encodedSize <= TrustLimits.storedKeyBytes,
      "the keys of a JWKS and their ids have at most \(TrustLimits.storedKeyBytes) bytes")
  }

  private static func mistake(in document: JsonValue) -> String {
    if document["kty"] != nil { return #"but a single key: write {"keys": [KEY]}"# }
    guard let url = document["jwks_uri"]?.text else { return "a JSON object with the list `keys`" }
    return "but a discovery document: the JWKS is at \(quoted(url))"
  }
}

extension TrustSkippedKey {
  /// The sentence for the command line, the log and errors.
  public var text: String {
    "key \(position)\(id.isEmpty ? "" : " (\(quoted(id)))") is skipped: \(reason)"
  }
}

extension TrustIssuer {
  /// Skipped keys that a summary names; it counts the others.
  private static let namedKeys = 3

  public mutating func replaceKeys(with set: KeySet) {
    keys = set.keys
    skippedKeys = set.skipped
  }

  /// Sentences about the skipped keys, the faulty ones first.
  var skippedSummary: [String] {
    let ordered = skippedKeys.filter { !$0.hasOtherUse } + skippedKeys.filter(\.hasOtherUse)
    let more = ordered.count - Self.namedKeys
    return ordered.prefix(Self.namedKeys).map(\.text) + (more > 0 ? ["and \(more) more"] : [])
  }

  /// What `posthouse check` says about the keys; nil: nothing. `fetchError` is empty if the last fetch succeeded.
  public func report(tenant: String, fetchError: String) -> TrustIssuerReport? {
    let failures = fetchError.isEmpty ? [] : ["the last fetch failed: \(fetchError)"]
    if failures.isEmpty, skippedKeys.isEmpty { return nil }
    return TrustIssuerReport(
      tenant: tenant, issuer: url, text: (failures + skippedSummary).joined(separator: ", "),
      isProblem: !failures.isEmpty || keys.isEmpty || skippedKeys.contains { !$0.hasOtherUse })
  }
}

extension JsonValue {
  /// Reads a document of an issuer, as it is served or saved. Throws `bad_request`.
  init(document saved: [UInt8], named name: String) throws(Fault) {
    guard let bytes = SavedText.utf8(saved) else {
      throw Fault(.badRequest, "\(name) begins as UTF-16, but is cut off or damaged")
    }
    let start = bytes.drop { $0 <= 0x20 }
    try demand(!start.isEmpty, "\(name) is empty")
    try demand(!start.starts(with: "<".utf8), "\(name) is not JSON, but HTML or XML")
    try demand(!start.starts(with: "-----BEGIN".utf8), "\(name) is not JSON, but PEM")
    do throws(JsonSyntaxError) {
      self = try JsonReader.read(bytes)
    } catch {
      // The cause may quote a member's name of any length.
      let cause = String(decoding: "\(error)".utf8.prefix(200), as: UTF8.self)
      throw Fault(.badRequest, "\(name) is not JSON: \(cause)")
    }
  }
}
