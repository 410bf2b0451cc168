internal import Rights

extension TenantPolicy {
  /// False: the other policy cannot descend from this one, as each change has a higher serial and no earlier time.
  func mayPrecede(_ other: TenantPolicy) -> Bool {
    serial < other.serial && signedUnix <= other.signedUnix
  }

  /// Whether a node with the policy `shown` certainly lacks this one.
  func isMissing(beside shown: TenantPolicy?) -> Bool {
    self != shown && shown.map(mayPrecede) != true
  }
}

extension PolicyTerms {
  /// The terms that a later policy replaces. Revocations and generations only grow.
  var rules: PolicyTerms {
    var rest: PolicyTerms = self
    rest.revoked = []
    rest.generations = [:]
    return rest
  }
}
