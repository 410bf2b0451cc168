import NodeCore

/// The warnings of `posthouse check` about policies that their admins have left unfinished.
struct PolicyWarnings {
  let problems: Problems

  func report(forksOf policies: [String: TenantPolicy]) {
    guard let org = policies.filter({ !$0.value.rivals.isEmpty }).keys.min() else {
      return problems.end("fork")
    }
    problems.say(
      "fork", isWarning: true,
      "the policy of \(org) has two histories: this cluster applies the revocations of both, but the callers of only one",
      cure: "posthouse policy push --root \(org).root")
  }

  func report(rotationsOf policies: [String: TenantPolicy]) {
    var skills: [String] = []
    for (org, policy) in policies {
      skills += policy.terms.generations.filter { $0.value.next != nil }.map { "\(org)/\($0.key)" }
    }
    guard let first = skills.min() else { return problems.end("rotation") }
    let more: String = skills.count > 1 ? " and \(skills.count - 1) more" : ""
    problems.say(
      "rotation", isWarning: true,
      "the next generation of skill \(first)\(more) is not active, so former workers still know its secrets",
      cure:
        "renew its workers' credentials, then: posthouse policy activate '\(first.drop { $0 != "/" }.dropFirst())'"
    )
  }
}
