public import Base
internal import BaseCrypto
internal import Json
public import TrustMessages

/// The URLs from which an operator lets issuers' keys be fetched: the setting `issuer.allow`.
public struct AllowedUrls: Sendable {
  /// Each ends in a slash.
  private let prefixes: [String]

  public init(_ urls: [String] = []) { prefixes = urls.map(Self.canonical) }

  /// Throws `forbidden`, or `bad_request` for a SPIFFE ID.
  public func require(_ url: String) throws(Fault) {
    try demand(
      !url.hasPrefix(ForeignToken.spiffeScheme),
      "a SPIFFE trust domain has no discovery: give its bundle as the JWKS, or the bundle's HTTPS URL"
    )
    let text = Self.canonical(url)
    // A server may resolve these to a path outside the prefix.
    let escapes = ["..", "%2e", "\\"].contains { text.lowercased().firstRange(of: $0) != nil }
    guard !escapes, prefixes.contains(where: { text.utf8.starts(with: $0.utf8) }) else {
      throw Fault(
        .forbidden,
        "keys are not fetched from \(quoted(url)): \(ReleasedTexts.issuerNotAllowed)",
        reason: .issuerNotAllowed)
    }
  }

  private static func canonical(_ url: String) -> String {
    var parts = url.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    if parts.count > 2 {
      let port = parts[0] == "https:" ? ":443" : ":80"
      parts[2] = parts[2].dropLast(parts[2].hasSuffix(port) ? port.count : 0).lowercased()
    }
    return parts.joined(separator: "/") + (url.hasSuffix("/") ? "" : "/")
  }
}

extension TrustIssuer {
  /// The issuer of a new rule; nil: the rule says nothing about keys. Throws `bad_request`.
  public init?(_ new: TrustNewRule) throws(Fault) {
    if new.jwks.isEmpty, new.jwksUrl.isEmpty, new.authority.isEmpty { return nil }
    self.init(url: new.rule?.issuer ?? "", jwksUrl: new.jwksUrl, hasFixedKeys: !new.jwks.isEmpty)
    try demand(
      jwksUrl.utf8.count <= TrustLimits.recordBytes,
      "a URL has at most \(TrustLimits.recordBytes) bytes")
    if !new.authority.isEmpty { authorities = try CACertificates.read(new.authority) }
    guard hasFixedKeys else { return }
    try demand(
      jwksUrl.isEmpty && authorities.isEmpty,
      "keys that are given are not fetched: leave out the URL and the CA")
    replaceKeys(with: try KeySet(new.jwks, of: url))
    try demand(
      !keys.isEmpty, (["the JWKS has no signing key"] + skippedSummary).joined(separator: "; "))
  }

  public func hasSameSource(as other: TrustIssuer) -> Bool {
    (url, jwksUrl, hasFixedKeys) == (other.url, other.jwksUrl, other.hasFixedKeys)
      && authorities == other.authorities
  }

  /// The first document to fetch: the JWKS, or the configuration of OpenID Connect Discovery 1.0 section 4.
  public var firstUrl: String {
    jwksUrl.isEmpty
      ? url + (url.hasSuffix("/") ? "" : "/") + ".well-known/openid-configuration" : jwksUrl
  }

  /// Reads the URL of the JWKS from that configuration. Throws `bad_request`.
  public func jwksUrl(inConfiguration bytes: [UInt8]) throws(Fault) -> String {
    let document = try JsonValue(document: bytes, named: firstUrl)
    guard let found = document["jwks_uri"]?.text else {
      throw Fault(.badRequest, "\(firstUrl) names no jwks_uri")
    }
    let named = document["issuer"]?.text ?? ""
    try demand(named == url, "\(firstUrl) is of the issuer \(quoted(named))")
    return found
  }
}

/// The CA certificates of an issuer or a peer, in DER.
public enum CACertificates {
  /// Throws `bad_request`.
  public static func read(_ file: [UInt8]) throws(Fault) -> [[UInt8]] {
    try demand(
      file.count <= TrustLimits.documentBytes,
      "a CA file has at most \(TrustLimits.documentBytes) bytes")
    let found: [Certificate]
    do throws(Fault) {
      found = try Certificate.read(pem: file)
    } catch {
      throw Fault(.badRequest, "the CA cannot be read: \(error.detail)")
    }
    try demand(
      found.count <= TrustLimits.items, "a CA file has at most \(TrustLimits.items) certificates")
    return found.map(\.der)
  }

  /// Empty for none.
  public static func pem(_ certificates: [[UInt8]]) -> String {
    certificates.map { der in
      let lines = stride(from: 0, to: der.count, by: 48).map {
        StandardBase64.encode(Array(der[$0...].prefix(48))) + "\n"
      }
      return "-----BEGIN CERTIFICATE-----\n\(lines.joined())-----END CERTIFICATE-----\n"
    }.joined()
  }
}
