public import Base
public import ClusterMessages

/// Decides when an etcd that the nodes run may change from the programs on their PATH to the bundled program.
///
/// Once all members have run a newer minor version, no older etcd can open their data or join them. That would prevent a rollback
/// to a release that bundles no etcd, so an existing etcd changes only on an operator's command.
///
/// The record's flag `bundled` chooses the program. A first etcd gets it if all nodes have a bundled program, a recovery keeps
/// it, and `metadata upgrade` sets it. The coordinator also sets it once all members happen to run the bundled version, so that
/// no node returns to an older program.
public enum EtcdUpgrade {
  /// Returns whether a new etcd runs the bundled program. One that replaces a lost etcd runs the same programs as that one.
  public static func startsBundled(after record: ClusterEtcd?, reports: [ClusterEtcdReport]) -> Bool
  {
    if let record, !record.external { return record.bundled }
    return reports.allSatisfy { $0.programs?.hasBundled == true }
  }

  /// Returns whether the node that made this report would run a member with another program than the bundled one.
  public static func runsOwnProgram(_ report: ClusterEtcdReport) -> Bool {
    guard let programs = report.programs, programs.hasBundled else { return report.canRun }
    return report.canRun && programs.version != programs.bundledVersion
  }

  /// Returns why the upgrade must not begin, or nil. `reports` has every node by name, with nil for one that does not answer.
  public static func objection(reports: [String: ClusterEtcdReport?]) -> Fault? {
    var nodes: [(name: String, programs: ClusterEtcdPrograms)] = []
    for (name, report) in reports.sorted(by: { $0.key < $1.key }) {
      guard let report else {
        return Fault(.unavailable, "\(name) does not answer: start it or forget it first")
      }
      guard let programs = report.programs else {
        return Fault(.conflict, "\(name) runs a Posthouse older than 0.4.0: upgrade it first")
      }
      let isUnknown =
        (programs.hasBundled && programs.bundledVersion.isEmpty)
        || (report.canRun && programs.version.isEmpty)
      if isUnknown {
        return Fault(
          .unavailable, "\(name) has not read the version of its etcd: try again, or see its log")
      }
      nodes.append((name, programs))
    }
    guard let target = nodes.compactMap({ minor(of: $0.programs.bundledVersion) }).max() else {
      return Fault(
        .conflict, "no node has a bundled etcd: install a release")
    }
    for (name, programs) in nodes where !programs.version.isEmpty {
      // etcd supports neither a downgrade nor a step over a minor version.
      guard [target - 1, target].contains(minor(of: programs.version)) else {
        return Fault(
          .conflict, "\(name) has etcd \(programs.version), which cannot change to 3.\(target)")
      }
      let next = programs.hasBundled ? programs.bundledVersion : programs.version
      guard minor(of: next) == target else {
        return Fault(
          .conflict,
          "\(name) would stay on etcd \(next): install the other nodes' release there, and unset cluster.etcd_program"
        )
      }
    }
    return nil
  }

  /// Returns 5 for `3.5.30`.
  private static func minor(of version: String) -> Int? {
    let numbers = version.split(separator: ".")
    return numbers.count > 1 && numbers[0] == "3" ? Int(numbers[1]) : nil
  }
}

extension ClusterEtcd {
  /// Returns this record with the flag `bundled` of an earlier record of the same etcd. Nodes of 0.3.0 drop that flag.
  public func succeeding(_ earlier: ClusterEtcd?) -> ClusterEtcd {
    var record = self
    if let earlier, earlier.id == id, earlier.bundled { record.bundled = true }
    return record
  }
}
