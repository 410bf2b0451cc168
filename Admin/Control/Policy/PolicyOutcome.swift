internal import Json
internal import TrustMessages

/// The output of a command that changes a policy.
struct PolicyOutcome {
  let tenant: String
  let changes: [String]
  var warnings: [String]
  var serial: UInt64 = 0
  /// So many of `warnings` have been printed.
  var printedWarnings: Int = 0

  /// Prints the difference for people, before anything is changed.
  mutating func showDifference(_ renderer: Renderer) {
    guard [.table, .wide].contains(renderer.form) else { return }
    for line in changes { renderer.out(Printable.text(line) + "\n") }
    _ = renderer.flush()
    printWarnings(renderer)
  }

  /// `answer` nil: the command was a dry run.
  mutating func show(_ answer: TrustStoredPolicy?, _ renderer: Renderer) {
    let keys: [String] = answer?.revokedKeys ?? []
    let unconfirmed: [String] = answer?.unconfirmed ?? []
    if !unconfirmed.isEmpty {
      warnings.append(
        "These nodes have not confirmed the policy, and apply the one that they have until they get it: "
          + "\(Shown.list(unconfirmed)). `posthouse policy push` asks them again.")
    }
    let state: String =
      answer == nil
      ? "not applied (dry run)"
      : unconfirmed.isEmpty ? "in force on all nodes" : "not yet on all nodes"
    let fields: [Field] = [
      Field(
        "Policy",
        "serial \(serial) of \(tenant), \(changes.isEmpty ? "no rule changed, " : "")\(state)"),
      Field("Revoked API keys", Shown.list(keys), wide: keys.isEmpty),
    ]
    let json: JsonValue = .object([
      ("tenant", .string(tenant)), ("serial", .unsigned(serial)), ("applied", .bool(answer != nil)),
      ("changes", .strings(changes)), ("revoked_keys", .strings(keys)),
      ("unconfirmed", .strings(unconfirmed)),
      ("warnings", .strings(warnings)),
    ])
    renderer.show(.record(fields, json, name: "\(serial)"))
    if ![.json, .jsonl].contains(renderer.form) { printWarnings(renderer) }
  }

  private mutating func printWarnings(_ renderer: Renderer) {
    for line in warnings.dropFirst(printedWarnings) { renderer.note("Warning: " + line) }
    printedWarnings = warnings.count
  }
}
