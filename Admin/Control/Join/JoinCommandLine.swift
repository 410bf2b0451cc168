internal import AdminMessages

/// The command that an operator copies to the machine that joins.
enum JoinCommandLine {
  /// Returns a line for each token, and a reminder if the machines have to name their region. All tokens have the same terms.
  static func notes(for tokens: [AdminJoinToken], _ call: Call) -> [Note] {
    guard let terms = tokens.first else { return [] }
    // A machine that replaces a node gets that node's region.
    let demandsRegion: Bool = terms.region.isEmpty && terms.node.isEmpty && !terms.regions.isEmpty
    // A script may run the line as it is.
    let option: String =
      demandsRegion && call.renderer.terminal.isOutputTerminal ? " --region REGION" : ""
    let lines: [Note] = tokens.map { Note("  posthouse cluster join \($0.token)\(option)") }
    guard demandsRegion else { return lines }
    return lines + [
      Note(
        "Name the machine's region with --region. The cluster is in \(Shown.list(terms.regions)).")
    ]
  }
}
