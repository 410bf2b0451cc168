public import Base

/// The skills of its tenant that an API key may serve and export. A key without such a list is limited only by its binding.
public struct ServedSkills: Hashable, Sendable {
  /// Bytes of the list and the key's binding together, so that a JWT stays under `Limits.jwtBytes`; more: `too_large`.
  static let bytes = 2_560

  /// Names without the tenant, or prefixes and `*`; sorted. Empty: the key serves nothing.
  let patterns: [String]

  /// Throws `bad_request`.
  init(_ patterns: [String]) throws(Fault) {
    for pattern in patterns {
      let example = pattern.hasSuffix("*") ? pattern.dropLast() + "x" : pattern
      guard QueueName(tenant: "any", skill: example) != nil else {
        throw Fault(
          .badRequest,
          "`\(pattern.prefix(80))` is not a skill: write its name without the tenant, or a prefix and *"
        )
      }
    }
    self.patterns = Set(patterns).sorted()
  }

  /// Reads the form of `claim`.
  init?(claim: String) { try? self.init(claim.split(separator: " ").map(String.init)) }

  /// The patterns between single spaces, as in a JWT and in the key's row.
  var claim: String { patterns.joined(separator: " ") }

  /// Whether the list covers a skill, or every skill of a pattern.
  func covers(_ skill: String) -> Bool {
    patterns.contains { $0.hasSuffix("*") ? skill.hasPrefix($0.dropLast()) : $0 == skill }
  }

  /// Throws `forbidden`. The queue's owner checks the tenant.
  public func require(_ queue: QueueName) throws(Fault) {
    if covers(queue.skill) { return }
    throw Fault(
      .forbidden,
      "this API key may not serve \(queue.main): `posthouse key skills` shows and changes its skills"
    )
  }
}
