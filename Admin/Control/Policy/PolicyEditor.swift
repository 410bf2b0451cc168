internal import Base
internal import Credentials
internal import Digest
internal import Settings
internal import TrustMessages

/// Reads a tenant's policy from a node, has a command change it, and signs and uploads the result.
struct PolicyEditor {
  static let root = CommandOption("--root", value: "FILE", "The tenant's root. Required.")
  static let force = CommandOption(
    "--force", "Activate a generation even if that stops workers which lack it.")
  static let options: [CommandOption] =
    [root, CommandOption("--dry-run", "Show the difference, and change nothing.")]
    + Call.tenantAccess
  /// The options with which a policy need not continue the one before it.
  static let breaks: [CommandOption] = [
    CommandOption("--replace-root", "Replace a policy that another root has signed."),
    CommandOption(
      "--after-serial", value: "N", "Continue after this serial, if its policy is lost."),
  ]
  /// A command starts again so often if another command has changed the policy meanwhile.
  private static let attempts: Int = 20
  private static let cancelsJobs: String =
    "The stored jobs of callers that lose their right are cancelled"
  /// The serials after which a command can continue without having their policy.
  private static let adoptedSerials: ClosedRange<Int> = 1...1_000_000_000

  let root: TenantRoot
  let service: any PolicyService
  private let copy: PolicyCopy
  private let call: Call

  init(_ call: Call) throws(Fault) {
    self.call = call
    root = try SecretInput.root(of: call)
    service = try call.policyService(of: root.tenant)
    copy = PolicyCopy(of: root, call)
  }

  /// `asks`: the user confirms the difference. `follows`: the policy for which the change was written; nil: any.
  func run(
    asks: Bool = false, follows: PolicyName? = nil,
    _ edit: (inout PolicyChange) throws(Fault) -> Void
  ) throws(Fault) {
    try withPolicy { own, node throws(Fault) in
      try copy.require(own, at: node.shown)
      guard node.shown?.rivals.isEmpty ?? true else {
        throw Fault(
          .conflict,
          "the policy of \(root.tenant) has two histories, as after a restore: `posthouse policy push` shows and unites them"
        )
      }
      var change: PolicyChange = begin(from: node.shown, at: node)
      try edit(&change)
      if let follows { try require(follows, of: change, at: node) }
      if !call.parsed.has("--force") {
        try PolicyReview(change: change).requireDistributedGenerations()
      }
      try publish(change, of: node.shown, at: node, question: asks ? Self.cancelsJobs : nil)
    }
  }

  /// Throws `conflict` if a file would change another policy than the one that it names.
  private func require(_ follows: PolicyName, of change: PolicyChange, at node: NodePolicy)
    throws(Fault)
  {
    guard let present = node.replaced, present.name != follows else { return }
    let asked: UInt64 = try askedSerial()
    if present.serial < follows.serial, follows.serial <= asked { return }
    let changes: [String] = change.terms.difference(from: present.terms, owner: root.tenant)
    if changes.isEmpty { return }
    throw Fault(
      .conflict,
      "the file follows serial \(follows.serial), but the policy has changed since, and has serial \(present.serial). "
        + "The file would make \(Shown.changes(changes)). If you mean that, write: follows = \"\(present.name)\""
    )
  }

  private func askedSerial() throws(Fault) -> UInt64 {
    UInt64(try call.number("--after-serial", in: Self.adoptedSerials) ?? 0)
  }

  /// Gives the node this machine's copy, and ends any fork. The result has the revocations of all branches.
  func push() throws(Fault) {
    try withPolicy { own, node throws(Fault) in
      let lost: TenantPolicy? = own?.isMissing(beside: node.shown) == true ? own : nil
      let isAhead: Bool = node.shown.map { lost?.continues($0) == true } ?? true
      let base: TenantPolicy? = isAhead ? lost : node.shown
      let both: [TenantPolicy] = [node.shown, lost].compactMap { $0 }
      var change: PolicyChange = begin(from: base, at: node)
      for policy in both { change.unite(with: policy.terms) }
      if isAhead, let lost { change.noteRevocations(beyond: lost.terms, of: "This machine's copy") }
      let forks: [TenantPolicy] = both.flatMap(\.branches).filter { base?.continues($0) == false }
      let dropped: Set<String> = Set(
        forks.flatMap { $0.terms.rules.difference(from: change.terms.rules, owner: root.tenant) })
      for line in dropped.sorted() { call.renderer.note("Only in the other history: \(line)") }
      var question: String? =
        node.hasAnotherRoot ? "The copy replaces all rules and revocations of the other root" : nil
      if !dropped.isEmpty {
        question =
          "The policy has two histories. The revocations of both apply, and you have to repeat the other one's changes"
      }
      try publish(change, of: base, uniting: forks, at: node, question: question)
    }
  }

  /// Runs `work` with this machine's copy and the node's policy, and again if another command has changed that meanwhile.
  private func withPolicy(_ work: (TenantPolicy?, NodePolicy) throws(Fault) -> Void) throws(Fault) {
    for attempt in 1... {
      let own: TenantPolicy? = try copy.read()
      let stored: [UInt8] = try service.policy()
      do throws(Fault) {
        return try work(own, nodePolicy(stored, hasCopy: own != nil))
      } catch {
        guard error.code == .conflict, attempt < Self.attempts, let later = try? service.policy(),
          later != stored
        else { throw error }
      }
    }
  }

  private func nodePolicy(_ stored: [UInt8], hasCopy: Bool) throws(Fault) -> NodePolicy {
    let list: TrustSeenCertificates = try service.certificates()
    if list.omitted > 0 {
      call.renderer.note(
        "Warning: The node has omitted \(list.omitted) certificates, so a rotation may overlook their workers."
      )
    }
    let node: NodePolicy = NodePolicy(
      stored, verified: copy.verified(stored), list, root: root.fingerprint, at: unixNow())
    guard !node.hasAnotherRoot || call.parsed.has("--replace-root") else {
      let what: String =
        stored.isEmpty ? "credentials of \(root.tenant) are" : "policy of \(root.tenant) is"
      throw Fault(
        .conflict,
        "the \(what) not signed by this root: check --root, or use `policy \(hasCopy ? "push" : "apply") --replace-root`"
      )
    }
    return node
  }

  private func begin(from base: TenantPolicy?, at node: NodePolicy) -> PolicyChange {
    PolicyChange(
      of: base?.terms ?? PolicyTerms(), owner: root.tenant, known: node.known, at: unixNow())
  }

  /// Shows what the change does to the node's policy, and uploads it. `forks`: policies that have gone another way than `base`.
  private func publish(
    _ change: PolicyChange, of base: TenantPolicy?, uniting forks: [TenantPolicy] = [],
    at node: NodePolicy, question: String? = nil
  ) throws(Fault) {
    let review = PolicyReview(change: change)
    var outcome = PolicyOutcome(
      tenant: root.tenant,
      changes: change.terms.difference(
        from: node.replaced?.terms ?? PolicyTerms(), owner: root.tenant),
      warnings: review.warnings + review.partners(withOwnRoot: root.fingerprint)
        + lockouts(by: change))
    if node.hasAnotherRoot {
      outcome.warnings.append("The relay will refuse all credentials of the earlier root.")
    } else if node.stored.isEmpty, !node.strangers.isEmpty {
      outcome.warnings.append(
        "The relay will refuse these agents' credentials, which are of another root: "
          + "\(Shown.list(Array(node.strangers.sorted().prefix(20)))).")
    }
    let policy: TenantPolicy = try sign(change, of: base, uniting: forks, at: node, &outcome)
    outcome.serial = policy.serial
    outcome.showDifference(call.renderer)
    if call.parsed.has("--dry-run") { return outcome.show(nil, call.renderer) }
    if let question, policy != node.shown {
      try call.confirm(question: question, name: root.tenant)
    }
    copy.sentSerial = policy.serial
    let answer: TrustStoredPolicy = try service.upload(
      TrustPolicyUpload(
        policy: policy.encoded, replaceRoot: node.hasAnotherRoot,
        follows: node.stored.isEmpty ? [] : sha256(node.stored)))
    try copy.keep(policy)
    outcome.warnings += review.misses(keys: answer.revokedKeys)
    outcome.warnings += review.survivingKeys(beside: answer.revokedKeys)
    outcome.show(answer, call.renderer)
    for note in change.notes { call.renderer.note(note) }
    if change.isFromFile, policy != base {
      call.renderer.note("For its next change, the file can state: follows = \"\(policy.name)\"")
    }
  }

  /// Returns `base` itself if nothing has changed.
  private func sign(
    _ change: PolicyChange, of base: TenantPolicy?, uniting forks: [TenantPolicy],
    at node: NodePolicy, _ outcome: inout PolicyOutcome
  ) throws(Fault) -> TenantPolicy {
    let earlier: [TenantPolicy] = [base].compactMap { $0 } + forks
    let present: UInt64 = earlier.map(\.serial).max() ?? 0
    let asked: UInt64 = try askedSerial()
    let changes: [String] = change.terms.difference(from: change.old, owner: root.tenant)
    let proved: UInt64 = node.known.map(\.certificate.policySerial).max() ?? 0
    if proved > present {
      let loss: String =
        "serial \(proved) of the policy is lost, with the revocations since serial \(present)"
      guard change.isFromFile || asked >= proved else {
        throw Fault(
          .conflict,
          "\(loss): run `posthouse policy push` where it was signed, "
            + "or else here with --after-serial \(proved), or `policy apply` with all rules"
        )
      }
      outcome.warnings.append("A certificate shows that \(loss).")
    }
    // Stored calls name the serial that has admitted them, so a new root continues the earlier root's serials.
    let replaced: UInt64 = node.hasAnotherRoot ? node.replaced?.serial ?? 0 : 0
    let serial: UInt64 = max(
      min(replaced, UInt64(Self.adoptedSerials.upperBound)), present, proved, asked)
    if let base, base.serial == serial, forks.isEmpty, changes.isEmpty { return base }
    guard base != nil || change.isFromFile || !changes.isEmpty else {
      throw Fault(.notFound, "neither the node nor this machine has a policy of \(root.tenant)")
    }
    return try checked { () throws(CredentialError) in
      try root.sign(
        change.terms, serial: max(serial, copy.sentSerial) + 1,
        after: TenantPolicy.ancestors(after: earlier),
        at: earlier.map(\.signedUnix).reduce(change.now, max))
    }
  }

  /// Returns the other tenants that a skill's workers and exports admit: `tenant`, `*`, `tenant@cluster` or `*@cluster`.
  func otherTenants(of skill: String) throws(Fault) -> [String] {
    try service.explain(TrustExplainQuery(skill: "\(root.tenant)/\(skill)", tenant: root.tenant))
      .openTo
  }

  /// Returns a warning for each skill whose first list of callers omits a tenant that can call it.
  private func lockouts(by change: PolicyChange) -> [String] {
    let added = change.terms.callers.inOrder.lazy.filter {
      change.old.listedCallers(of: $0.key) == nil
    }
    return Array(added.prefix(100)).compactMap { skill, list in
      let listed = Set<String>(list.map(\.who.tenant))
      let omitted: [String] = (skill.name.flatMap { try? otherTenants(of: $0) } ?? []).filter {
        !listed.contains($0) && ($0.contains("@") || !listed.contains(AgentPattern.anyTenant))
      }
      return omitted.isEmpty
        ? nil : "The list of \(skill) omits tenants that could call it: \(Shown.list(omitted))."
    }
  }
}
