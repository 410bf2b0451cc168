internal import AdminMessages
internal import Base
internal import Checks

/// Names the credentials with which no agent can start once some nodes have left the cluster.
enum StrandedCredentials {
  /// Prints on stderr. `leaving` has names or ids. No failure keeps a node from its removal.
  static func warn(without leaving: [String], _ call: Call) {
    do throws(Fault) {
      let members: AdminListNodesResponse = try NodeView.list(call)
      guard
        members.nodes.contains(where: { leaving.contains($0.name) || leaving.contains($0.nodeID) })
      else { return }
      let answer: AdminGetReportsResponse = try call.link().call(
        AdminService.getReports, AdminGetReportsRequest(), timeout: try call.timeout())
      for line in lines(without: leaving, members, answer) { call.renderer.note(line) }
    } catch {
      // The command itself reports a node that it cannot use.
      guard [.unavailable, .deadlineExceeded].contains(error.code) else { return }
      call.renderer.note("Cannot list the credentials that name only this node: \(error).")
    }
  }

  static func lines(
    without leaving: [String], _ members: AdminListNodesResponse, _ answer: AdminGetReportsResponse
  ) -> [String] {
    let reach = CredentialReach(members, answer.reports.first?.status ?? AdminNodeStatus())
    let all: [AdminCredentialGroup] = answer.reports.flatMap(\.credentials)
    let stranded: [AdminCredentialGroup] = all.filter { reach.isStranded($0, without: leaving) }
    let unknown: [AdminCredentialGroup] = all.filter(\.url.isEmpty)
    var lines: [String] = []
    if !stranded.isEmpty {
      lines.append(
        "Warning: Without \(Shown.list(leaving)), these credentials name no running node: \(stranded.names)."
      )
    }
    if !unknown.isEmpty {
      lines.append("The addresses in these credentials are unknown: \(unknown.names).")
    }
    if !lines.isEmpty { lines.append("To let their agents start, \(CredentialReach.remedy)") }
    let silent: [String] = answer.missing.map(\.name).filter { name in
      members.nodes.contains { $0.name == name && $0.owned > 0 }
    }
    if !silent.isEmpty {
      lines.append("The credentials of tenants on \(Shown.list(silent)) could not be checked.")
    }
    return lines
  }
}
