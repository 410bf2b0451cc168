/// The sentences that are part of the protocol of 0.2.0, which had no field for a reason. Only this type reads such a sentence.
///
/// Do not reword the constants: programs of 0.2.0 decide by them. Link mail and forwarded token requests have that version's
/// binary format, so a reason crosses them as its constant.
public enum ReleasedTexts {
  public static let noSuchPath = "no such path"
  public static let noSuchApiPath = "\(noSuchPath); /openapi.yaml lists them"
  public static let httpPort = "this is the HTTP API"
  public static let grpcPort = "this port speaks HTTP/2 (gRPC) only"
  public static let failedAuthentications = "too many failed authentications"
  public static let otherWelcome = "the request has another welcome already"
  public static let tenantExists = "the tenant exists"
  public static let issuerNotAllowed = "the setting issuer.allow does not list it"
  public static let ownerChanged = "another node has taken the channel over"
  public static let staleProof: String = "the proof's time is too far from this node's, which is "
  public static let certificateExpired: String = "the credential of "
  public static let oldDirectory = "an old copy of its data directory"

  /// The reason of a fault that came without one.
  static func reason(code: FaultCode, text: String) -> FaultReason? {
    switch code {
    case .notFound where text == noSuchApiPath: .noSuchApiPath
    case .notFound where text.hasPrefix(noSuchPath): .noSuchPath
    case .unimplemented where text.hasPrefix(httpPort): .httpPort
    case .badRequest where text == grpcPort: .grpcPort
    case .rateLimited where text == failedAuthentications: .failedAuthentications
    case .conflict where text == otherWelcome: .otherWelcome
    case .conflict where text == tenantExists: .tenantExists
    case .forbidden where text.hasSuffix(issuerNotAllowed): .issuerNotAllowed
    case .unavailable where text == ownerChanged: .ownerChanged
    case .unauthorized where text.hasPrefix(staleProof): .staleProof
    case .tokenExpired where text.hasPrefix(certificateExpired): .certificateExpired
    default: nil
    }
  }

  /// Whether a node that names no doubt reports that its data directory lacks writes.
  public static func reportsOldDirectory(_ held: String) -> Bool { held == oldDirectory }

  /// Whether a sign-in was refused because the token does not match its issuer's keys.
  public static func reportsIssuerKey(_ text: String) -> Bool {
    ["the token's signature is invalid", "the token's issuer has no key", "is not that of its key"]
      .contains { text.includes($0) }
  }

  /// The cause behind one of the `not_ready_reasons` of a node that names no causes.
  public static func unreadyCause(_ reason: String) -> UnreadyCause {
    let text = reason.lowercased()
    func has(_ parts: String...) -> Bool { parts.contains { text.includes($0) } }
    if text == "starting" { return .starting }
    if text.hasPrefix("node "), has(" of cluster ") { return .stoppedMember }
    if has("disk", "no space", "quota exceeded") { return .disk }
    if has("posthouse node join") { return .removed }
    if has("certificate", "authority") { return .certificate }
    if text.hasPrefix("not in the cluster yet") { return .notInCluster }
    return has("damage", "corrupt") ? .damage : .other
  }
}
