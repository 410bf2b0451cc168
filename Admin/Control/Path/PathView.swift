internal import Base
internal import Json

/// The report of `posthouse path`.
struct PathView {
  let diagnoses: [PathDiagnosis]

  private var problems: [PathProblem] { diagnoses.flatMap(\.findings).map(\.problem) }

  var exitCode: ExitCode {
    let bad = Set(diagnoses.flatMap(\.findings).filter { !$0.isWarning }.map(\.problem))
    if bad.contains(.unreachable) { return .unreachable }
    return bad.isEmpty ? .done : bad == [.credentialRefused] ? .refused : .failed
  }

  func view(_ form: OutputForm) -> View {
    if form == .name {
      return .list([], problems.map { ViewRow(cells: [], json: .null, name: $0.rawValue) })
    }
    let notes = diagnoses.flatMap { diagnosis in
      diagnosis.findings.flatMap { self.notes($0, of: diagnosis, isWide: form == .wide) }
    }
    let json = JsonValue.object([
      JsonMember("ok", .bool(exitCode == .done)),
      JsonMember("addresses", .array(diagnoses.map { self.json($0) })),
    ])
    return .record(diagnoses.flatMap(fields), json, name: "", notes: notes + [verdict])
  }

  private var verdict: Note {
    guard problems.isEmpty else {
      let names = Shown.list(problems.map(\.rawValue))
      return Note("Found: \(names).", exitCode == .done ? .plain : .bad)
    }
    let skipped = diagnoses.flatMap(\.lines).filter { $0.result == .skipped }.map(\.probe)
    let rest = skipped.isEmpty ? "" : " Not tested: \(Shown.list(skipped))."
    return Note("No problem found." + rest, .good)
  }

  private func fields(_ diagnosis: PathDiagnosis) -> [Field] {
    let proxies = diagnosis.proxies.map(\.title)
    let through = proxies.isEmpty ? "" : " through \(Shown.list(proxies))"
    return [Field("address", diagnosis.seen.address.url + through)]
      + diagnosis.lines.map { line in
        let result = line.result.rawValue
        let gap = String(repeating: " ", count: 9 - result.count)
        return Field("  " + line.probe, result + gap + line.text)
      }
  }

  private func notes(
    _ finding: PathDiagnosis.Finding, of diagnosis: PathDiagnosis, isWide: Bool
  ) -> [Note] {
    let matching = finding.remedies.filter { diagnosis.proxies.contains($0.proxy) }
    let shown = isWide || matching.isEmpty ? finding.remedies : matching
    var lines = [finding.problem.advice]
    for remedy in shown {
      lines.append("\(remedy.proxy.title), \(remedy.place):")
      lines += remedy.set.map { "    \($0)" } + remedy.remove.map { "    # remove: \($0)" }
    }
    if shown != finding.remedies { lines.append("-o wide adds the settings of other proxies.") }
    let place = diagnoses.count > 1 ? " at \(diagnosis.seen.address.url)" : ""
    let title = Note("\(finding.problem.rawValue)\(place): \(finding.text)", .bad)
    return [title] + lines.map { Note("  " + $0) } + [Note("")]
  }

  private func json(_ diagnosis: PathDiagnosis) -> JsonValue {
    let probes = diagnosis.lines.map {
      JsonValue.object([
        JsonMember("probe", .string($0.probe)), JsonMember("result", .string($0.result.rawValue)),
        JsonMember("found", .string($0.text)),
      ])
    }
    return .object([
      JsonMember("url", .string(diagnosis.seen.address.url)),
      JsonMember("proxies", .strings(diagnosis.proxies.map(\.rawValue))),
      JsonMember("carriers", .strings(diagnosis.carriers.map(\.rawValue))),
      JsonMember("probes", .array(probes)),
      JsonMember("findings", .array(diagnosis.findings.map { json($0) })),
    ])
  }

  private func json(_ finding: PathDiagnosis.Finding) -> JsonValue {
    let remedies = finding.remedies.map {
      JsonValue.object([
        JsonMember("proxy", .string($0.proxy.rawValue)), JsonMember("place", .string($0.place)),
        JsonMember("set", .strings($0.set)), JsonMember("remove", .strings($0.remove)),
      ])
    }
    let after = finding.after.map { JsonValue.integer($0.nanoseconds / 1_000_000) }
    return .object([
      JsonMember("name", .string(finding.problem.rawValue)),
      JsonMember("result", .string(finding.isWarning ? "warning" : "bad")),
      JsonMember("found", .string(finding.text)), JsonMember("after_ms", after ?? .null),
      JsonMember("do", .string(finding.problem.advice)), JsonMember("remedies", .array(remedies)),
    ])
  }
}
