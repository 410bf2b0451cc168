// Revocations and generations only grow, so two policies can be united in these.
extension PolicyTerms {
  /// The terms that a later policy replaces.
  package var rules: PolicyTerms {
    var rest: PolicyTerms = self
    rest.revoked = []
    rest.generations = [:]
    return rest
  }

  /// Adds the revocations and the generations of other terms, and removes none.
  package mutating func unite(with other: PolicyTerms) {
    for (skill, entry) in other.generations { raise(skill, active: entry.active, next: entry.next) }
    add(other.revoked)
  }

  package mutating func add(_ entries: [Revocation]) {
    var places: [Revocation.Subject: Int] = [:]
    for (place, entry) in revoked.enumerated() { places[entry.subject] = place }
    for entry in entries {
      guard let place = places[entry.subject] else {
        places[entry.subject] = revoked.count
        revoked.append(entry)
        continue
      }
      if revoked[place].issuedBeforeUnix ?? .max < entry.issuedBeforeUnix ?? .max {
        revoked[place] = entry
      }
    }
  }

  package mutating func raise(_ skill: NamePattern, active: UInt32, next: UInt32?) {
    var entry: Generation = generations[skill] ?? Generation()
    entry.active = max(entry.active, active)
    let highest: UInt32 = max(entry.next ?? 1, next ?? 1)
    entry.next = highest > entry.active ? highest : nil
    generations[skill] = entry
  }
}
