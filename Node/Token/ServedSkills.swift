public import Base

/// The skills of its tenant that an API key may serve and export. A key without such a list is limited only by its binding.
///
/// The list has its own row behind the key's, and travels in the JWT's claim `serve`. A node of 0.3.0 ignores both, and accepts
/// the key. The node at which a worker's stream enters checks the claim, and the tenant's node checks an export.
///
/// The list does not limit calling or inspecting. A key passes its list on to the keys that it creates, cannot give any key a
/// skill outside it, and manages issuers only if the list has `*`. A restore brings back the backup's list.
public struct ServedSkills: Hashable, Sendable {
  /// Bytes of the list and the key's binding together, so that a JWT stays under `Limits.jwtBytes`; more: `too_large`.
  static let bytes = 2_304

  /// Names without the tenant, or prefixes and `*`; sorted. Empty: the key serves nothing.
  public let patterns: [String]

  /// Throws `bad_request`.
  init(_ patterns: [String]) throws(Fault) {
    for pattern in patterns {
      guard Self.isValid(pattern) else {
        throw Fault(
          .badRequest,
          "`\(pattern.prefix(80))` is not a skill: write its name without the tenant, or a prefix and *"
        )
      }
    }
    self.patterns = Set(patterns).sorted()
  }

  /// Leaves out the patterns that no skill can match.
  init(validAmong patterns: [String]) {
    self.patterns = Set(patterns.filter(Self.isValid)).sorted()
  }

  private static func isValid(_ pattern: String) -> Bool {
    QueueName(tenant: "any", skill: pattern.hasSuffix("*") ? pattern.dropLast() + "x" : pattern)
      != nil
  }

  /// Reads the form of `claim`.
  init?(claim: String) { try? self.init(claim.split(separator: " ").map(String.init)) }

  /// The patterns between single spaces, as in a JWT and in the key's row.
  var claim: String { patterns.joined(separator: " ") }

  /// Whether the list covers a skill, or every skill of a pattern.
  func covers(_ skill: String) -> Bool {
    patterns.contains { $0.hasSuffix("*") ? skill.hasPrefix($0.dropLast()) : $0 == skill }
  }

  func union(_ other: ServedSkills) -> ServedSkills {
    other == self ? self : ServedSkills(validAmong: patterns + other.patterns)
  }

  /// `other` nil: every skill.
  func intersection(_ other: ServedSkills?) -> ServedSkills {
    guard let other else { return self }
    return ServedSkills(validAmong: patterns.filter(other.covers) + other.patterns.filter(covers))
  }

  /// Returns a wider list whose claim has at most so many bytes, or else `*`. The longest names become prefixes.
  func shortened(to bytes: Int) -> ServedSkills {
    var length: Int = patterns.map(\.utf8.count).max() ?? 0
    var shorter: ServedSkills = self
    while shorter.claim.utf8.count > bytes, length > 0 {
      length = length * 7 / 8
      shorter = ServedSkills(
        validAmong: patterns.map { $0.utf8.count > length ? $0.prefix(length) + "*" : $0 })
    }
    return shorter
  }

  /// Throws `forbidden`. The queue's owner checks the tenant.
  public func require(_ queue: QueueName) throws(Fault) {
    if covers(queue.skill) { return }
    throw Fault(
      .forbidden,
      "this API key may not serve \(queue.main): `credential renew --serve` adds a skill to a credential, "
        + "and `posthouse key skills` to a plain key"
    )
  }
}
