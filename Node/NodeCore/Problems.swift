package import AdminMessages

/// Problems that parts of this node have found with it, each with its cure. `posthouse check` says
/// them, whichever node of the cluster it asks. From any thread.
package final class Problems: Sendable {
  private let said = Guarded<[AdminTrouble]>([])

  /// Says or renews the one trouble of `check`, a word that is the same on all nodes. `found` names the cause, `cure` what
  /// to do or to type; a warning leaves the exit code of `posthouse check` as it is.
  package func say(_ check: String, isWarning: Bool = false, _ found: String, cure: String) {
    let problem = AdminTrouble(check: check, warning: isWarning, found: found, cure: cure)
    said.change { list in
      if let at = list.firstIndex(where: { $0.check == check }) {
        list[at] = problem
      } else {
        list.append(problem)
      }
    }
  }

  /// The trouble of `check` is over.
  package func end(_ check: String) { said.change { $0.removeAll { $0.check == check } } }

  package var all: [AdminTrouble] { said.value }
}
