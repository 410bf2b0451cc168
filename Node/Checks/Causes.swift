internal import AdminMessages
internal import Base

// One cause, such as a dead node, shows in several lines. Each line stays, for scripts and metrics, and names its causes.
extension Health {
  /// Returns the lines that say what is wrong with these nodes; none unless they explain every one of the nodes.
  func causes(ofNodes names: [String]) -> [CheckName] {
    let found: [CheckName] = names.compactMap(cause(ofNode:))
    return found.count == names.count ? found : []
  }

  private func cause(ofNode name: String) -> CheckName? {
    if let node = members?.nodes.first(where: { $0.name == name && !$0.forgotten }) {
      if Check.isUnreachable(node) || Check.isDown(node) { return .members }
      if !node.held.isEmpty { return .data }
    }
    guard let status = reports.first(where: { $0.name == name })?.status, !status.ready else {
      return nil
    }
    return status.notReadyCauses == [UnreadyCause.disk.rawValue] ? .disk : .node
  }
}

extension [Finding] {
  /// Returns the independent lines that explain every problem of the line `check`; none if it has a problem of its own.
  func rootCauses(of check: String, via path: [String] = []) -> [String] {
    invariant(!path.contains(check), "the line \(check) is among its own causes")
    var roots: Set<String> = []
    for problem in self where problem.check == check && problem.grade != .ok {
      let causes: [String] = problem.causes.map(\.rawValue).filter { $0 != check }
      let areShown: Bool = causes.allSatisfy { name in
        contains { $0.check == name && $0.grade != .ok }
      }
      if causes.isEmpty || !areShown { return [] }
      for cause in Set(causes) {
        let deeper: [String] = rootCauses(of: cause, via: path + [check])
        roots.formUnion(deeper.isEmpty ? [cause] : deeper)
      }
    }
    return roots.sorted()
  }
}

extension [CheckLine] {
  /// One line for each cause, as people read them. It is as bad as its worst consequence, and quotes those that are bad.
  public var byCause: [CheckLine] {
    filter(\.causes.isEmpty).map { cause in
      let effects: [CheckLine] = filter { $0.causes.contains(cause.check) }
      if effects.isEmpty { return cause }
      let names: [String] = effects.map { $0.grade == .bad ? "\($0.check) (\($0.text))" : $0.check }
      var line: CheckLine = cause
      line.grade = effects.reduce(cause.grade) { Swift.max($0, $1.grade) }
      line.text += "; this affects \(Readable.list(names))"
      return line
    }
  }
}
