// Each skill has its own generation, so that rotating one skill does not stop the other workers of another.
extension CredentialTerms {
  private var patterns: [NamePattern] { skills.compactMap { try? NamePattern($0) } }

  var highestGeneration: UInt32 {
    acceptedBySkill.values.reduce(generations.upperBound) { max($0, $1.upperBound) }
  }

  /// The generations whose queue keys a worker of the skill can open.
  public func acceptedGenerations(of skill: String) -> ClosedRange<UInt32> {
    (try? NamePattern(skill)).map { accepted(for: $0) } ?? generations
  }

  private func accepted(for pattern: NamePattern) -> ClosedRange<UInt32> {
    acceptedBySkill.filter { $0.key.covers(pattern) }.max { $0.key.rank < $1.key.rank }?.value
      ?? generations
  }

  /// Returns nil if the credential does not serve all skills of the pattern.
  private func generation(for pattern: NamePattern) -> UInt32? {
    patterns.filter { $0.covers(pattern) }
      .map { skillGenerations[$0.description] ?? generations.upperBound }.max()
  }

  /// Moves an entry of `skills` above all generations of the credential, as its certificate can claim each for any skill.
  public mutating func rotate(skill: String) throws(CredentialError) {
    try require(skills.contains(skill), "the credential does not list the skill \(skill)")
    skillGenerations[skill] = highestGeneration + 1
  }

  /// Moves the agent's own secret and all skills to new generations.
  public mutating func rotate() throws(CredentialError) {
    for skill in skills { try rotate(skill: skill) }
    generations = generations.lowerBound...(generations.upperBound + 1)
  }

  /// Has the skills that `old` lacks begin at generation 1. A worker follows the skill's other workers to any later generation
  /// that it holds.
  public mutating func startAddedSkills(since old: CredentialTerms) {
    guard generations.upperBound <= CredentialLimits.skillGenerations else { return }
    for pattern in patterns where old.generation(for: pattern) == nil {
      skillGenerations[pattern.description] = 1
    }
  }

  /// Leaves the skills whose generations a policy sets at the generation that they have in `old`.
  public mutating func keepGenerations(of old: CredentialTerms, ruledBy policy: PolicyTerms) {
    for pattern in patterns where policy.generations.keys.contains(where: { $0.covers(pattern) }) {
      if let earlier = old.generation(for: pattern) {
        skillGenerations[pattern.description] = earlier
      }
    }
  }

  /// Decides which generations each skill accepts: those that `old` has accepted, up to the policy's next one.
  /// - Parameter dropsEarlier: Generations below the active one are no longer accepted.
  public mutating func planGenerations(
    after old: CredentialTerms?, policy: PolicyTerms?, dropsEarlier: Bool
  ) {
    skillGenerations = skillGenerations.filter {
      skills.contains($0.key) && $0.value != generations.upperBound
    }
    let ruled: [NamePattern: PolicyTerms.Generation] = policy?.generations ?? [:]
    let named = Set<NamePattern>(patterns + ruled.keys + acceptedBySkill.keys)
    acceptedBySkill = [:]
    // Wider patterns come first, because a narrower one needs an entry only where it differs from them.
    for pattern in named.sorted(by: { $0.rank < $1.rank }) {
      guard let own = generation(for: pattern) else { continue }
      let rules: [PolicyTerms.Generation] = ruled.filter { $0.key.covers(pattern) }.map { $0.value }
      let active: UInt32 = rules.reduce(own) { max($0, $1.active) }
      let held = old?.generation(for: pattern) == nil ? nil : old?.accepted(for: pattern)
      let newest: UInt32 = rules.reduce(max(active, (held ?? generations).upperBound)) {
        max($0, $1.next ?? 1)
      }
      let reach: UInt32 = newest - min(newest, UInt32(CredentialLimits.skillGenerations)) + 1
      let earliest: UInt32 =
        held?.lowerBound ?? min(max(min(own, generations.lowerBound), reach), active)
      let range: ClosedRange<UInt32> = (dropsEarlier ? max(earliest, active) : earliest)...newest
      if range != accepted(for: pattern) { acceptedBySkill[pattern] = range }
    }
  }

  func checkSkillGenerations() throws(CredentialError) {
    for (pattern, range) in acceptedBySkill {
      try require(generation(for: pattern) != nil, "the credential may not serve \(pattern)")
      try require(
        range.lowerBound >= 1 && range.upperBound <= CredentialLimits.highestGeneration,
        "a generation must be 1 to \(CredentialLimits.highestGeneration)")
      try require(
        range.count <= CredentialLimits.skillGenerations,
        "a credential accepts at most \(CredentialLimits.skillGenerations) generations of \(pattern): renew with --drop-earlier"
      )
    }
  }
}
