/// One thing that `posthouse check` looks at: a decision by what all nodes say of themselves. A new one is a value in a file
/// of this target, an entry in `all` and a `CheckName`. A node reports by `Problems` what only the node can know.
struct Check: Sendable {
  /// The word in the first column. Findings of the check `reported` have words of their own, by the
  /// node that reports them.
  var name: String
  /// Looks at the reports. An empty list: the check has nothing to look at here.
  var look: @Sendable (Health) -> [Finding]

  /// In the order in which they are shown.
  static let all: [Check] = [
    .node, .restart, .disk, .memory, .auth, .restore, .tenants, .members, .data, .metadata, .slots,
    .replicas,
    .failover, .versions, .etcdVersions, .ring, .regions,
    .reports, .links, .clocks, .relays, .federation, .issuers, .certificates, .credentialAddresses,
    .backups, .limits,
    .reported,
  ]
}

/// The finding of a check. `advice` is empty when all is well.
public struct Finding: Equatable, Sendable {
  public enum Grade: String, Comparable, Sendable {
    case ok, warning, bad
    /// The weight is the value of `posthouse_check_status`.
    public var weight: Int { self == .ok ? 0 : self == .warning ? 1 : 2 }
    public static func < (a: Grade, b: Grade) -> Bool { a.weight < b.weight }
  }
  var check: String
  var grade: Grade
  /// The cause, in a sentence without the node's name.
  var text: String
  /// The cure: what to do, or what to type.
  var advice = ""
  /// The node that it is about; empty: the cluster.
  var node = ""
  var skills: [String] = []
  /// The lines of whose problems this one is only a consequence.
  var causes: [CheckName] = []
}

/// All findings of one check as `posthouse check` shows them: one line, so that scripts find a check by its name.
public struct CheckLine: Equatable {
  public var check: String
  public var grade: Finding.Grade
  public var text: String
  public var advice: String
  /// Nodes with a trouble.
  public var nodes: [String]
  /// The text names these skills.
  public var skills: [String] = []
  /// The lines that explain all problems of this one. They have no causes themselves.
  public var causes: [String] = []
}

extension CheckLine {
  /// Makes a line for a problem that the command line finds itself.
  public init(warning check: CheckName, _ text: String, advice: String) {
    self.init(check: check.rawValue, grade: .warning, text: text, advice: advice, nodes: [])
  }

  static func lines(_ findings: [Finding], _ health: Health) -> [CheckLine] {
    var order: [String] = []
    for finding in findings where !order.contains(finding.check) { order.append(finding.check) }
    return order.map { check in
      var line = CheckLine(check, findings.filter { $0.check == check }, health)
      line.causes = findings.rootCauses(of: check)
      return line
    }
  }

  /// `found`: at least one. Where all is well the asked node's finding speaks for all.
  private init(_ check: String, _ found: [Finding], _ health: Health) {
    self.check = check
    let grade = found.map(\.grade).max() ?? .ok
    self.grade = grade
    guard grade != .ok else {
      text = found[0].text
      advice = found[0].advice
      nodes = []
      return
    }
    // The worst first; else in the order of the nodes.
    let problems = [Finding.Grade.bad, .warning].flatMap { one in found.filter { $0.grade == one } }
    let isAlone = health.reports.count < 2
    func joined(_ part: (Finding) -> String, _ lead: (String) -> String) -> String {
      var texts: [(text: String, nodes: [String])] = []
      for problem in problems where !part(problem).isEmpty {
        let names = problem.node.isEmpty || isAlone ? [] : [problem.node]
        if let at = texts.firstIndex(where: { $0.text == part(problem) }) {
          texts[at].nodes += names
        } else {
          texts.append((part(problem), names))
        }
      }
      return texts.map { one in
        // A text that holds for every node needs no names.
        let isEverywhere = one.nodes.isEmpty || one.nodes.count >= health.reports.count
        return isEverywhere ? one.text : lead(one.nodes.joined(separator: ", ")) + one.text
      }.joined(separator: "; ")
    }
    text = joined(\.text) { "\($0): " }
    // Advice for the asked node alone can be typed as it stands.
    let isHere = problems.allSatisfy { $0.node.isEmpty || $0.node == health.name }
    advice = joined(\.advice) { isHere ? "" : "on \($0): " }
    var named: [String] = []
    for problem in problems where !problem.node.isEmpty && !named.contains(problem.node) {
      named.append(problem.node)
    }
    nodes = named
    skills = Set(problems.flatMap(\.skills)).sorted()
  }
}
