import ClusterMessages
package import NodeCore

extension EtcdHost {
  /// Returns the program that this node's member would run after a restart with these settings, and the command that prints its
  /// version. The result is nil if the node has no member. The call blocks, so it is not for a loop.
  package func versionCommand(after next: NodeSettings.MetadataStorage) throws(Fault)
    -> (program: String, command: [String])?
  {
    guard case let record?? = loop.call({ [self] in self.record }) else { return nil }
    if record.external, next.endpoints.isEmpty {
      throw Fault(.badSetting, "cluster.metadata does not name the cluster's etcd")
    }
    guard record.members.contains(where: { $0.node == local.own.value }) else { return nil }
    let programs = EtcdPrograms(name: next.program, loop: loop, log: log)
    guard let path = programs.pathOffLoop(for: record) else {
      throw Fault(.notFound, "there is no program \(next.program)")
    }
    return (path, EtcdPrograms.launcher(in: "/") + [path, "--version"])
  }
}
