internal import Base

/// The rights of a key or JWT for its tenant. A key without scopes has all of them.
public struct Scopes: OptionSet, Hashable, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  /// Register, read and end channels; join them; serve and fetch welcomes; open streams.
  public static let channels = Scopes(rawValue: 1)
  /// Create, list and end invites and grants of the tenant's own channels.
  public static let invites = Scopes(rawValue: 2)
  /// Create, list and revoke API keys of the tenant.
  public static let keys = Scopes(rawValue: 4)
  /// Exchange the API key for JWTs.
  public static let tokens = Scopes(rawValue: 8)
  /// Read the tenant's usage.
  public static let usage = Scopes(rawValue: 16)

  public static let all: Scopes = [.channels, .invites, .keys, .tokens, .usage]
  /// The default of a key for one agent.
  static let agent: Scopes = [.channels, .invites, .tokens]

  /// In the order they are written.
  static let named: [(name: String, scope: Scopes)] = [
    ("channels", .channels), ("invites", .invites), ("keys", .keys), ("tokens", .tokens),
    ("usage", .usage),
  ]

  /// The names, sorted.
  public var names: [String] { Self.named.filter { contains($0.scope) }.map(\.name) }

  /// nil when a name is unknown. No names at all mean every right.
  public init?(names: some Sequence<String>) {
    var made: Scopes = []
    for name in names {
      guard let known = Self.named.first(where: { $0.name == name }) else { return nil }
      made.insert(known.scope)
    }
    self = made.isEmpty ? .all : made
  }

  /// The `scope` claim: names between single spaces.
  public var claim: String { names.joined(separator: " ") }

  /// The scopes of a token for which these of its key's are asked; empty: all. Throws `bad_request`, `forbidden`.
  func narrowed(to claim: String) throws(Fault) -> Scopes {
    if claim.isEmpty { return self }
    guard let asked = Scopes(claim: claim) else {
      throw Fault(.badRequest, "scope is some of: \(Scopes.all.claim)")
    }
    guard isSuperset(of: asked) else {
      throw Fault(.forbidden, "the key has not all of these scopes")
    }
    return asked
  }

  /// Reads a `scope` claim or request member; nil when it is not names between single spaces.
  public init?(claim: String) {
    // Twice the longest that says something.
    guard claim.utf8.count <= 128 else { return nil }
    self.init(
      names: claim.isEmpty
        ? [] : claim.split(separator: " ", omittingEmptySubsequences: false).map(String.init))
  }
}
