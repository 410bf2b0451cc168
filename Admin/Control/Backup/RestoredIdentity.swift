internal import Backups
internal import Base
internal import BaseCrypto
internal import ManagedTls
internal import Report
internal import Settings

/// A restored node of a managed cluster gets its certificates here, and new addresses if the machines have changed.
struct RestoredIdentity {
  private let call: Call
  private let manifest: BackupManifest?
  /// The new hosts are stored by node name.
  private var hosts: [String: String] = [:]
  /// The restored node has the backup's key and roster.
  let hasCertificates: Bool

  /// Checks the options, before any file is copied.
  init(_ call: Call, of backup: NodeBackup) throws(Fault) {
    self.call = call
    manifest = backup.manifest
    let isListed: Bool? = manifest?.files.contains { $0.path == NodeBackup.rosterFile }
    hasCertificates =
      (isListed ?? backup.folder.has(NodeBackup.rosterFile)) && !call.parsed.has("--rejoin")
    let names: [String] = manifest?.nodes.map(\.name) ?? []
    for text in call.parsed.values("--host") {
      guard hasCertificates, manifest != nil else {
        throw Fault(
          .usage, "--host is only for restoring all nodes of a cluster of `cluster create`")
      }
      let words: [String] = text.split(separator: "=").map(String.init)
      guard words.count == 2, names.contains(words[0]), hosts[words[0]] == nil,
        HostAddress.bytes(words[1]) != nil || !words[1].contains(":")
      else {
        throw Fault(
          .usage,
          "--host requires NODE=HOST without a port, at most once for each of \(Shown.list(names)), not \"\(text)\""
        )
      }
      hosts[words[0]] = words[1]
    }
  }

  /// Completes a directory that has the backup's files.
  func install(in data: String) throws(Fault) {
    let directory: CertificateDirectory = CertificateDirectory(data: data)
    if call.parsed.has("--rejoin") { DirectoryCopy.remove(directory.path) }
    guard hasCertificates else { return }
    var roster: KeyRoster = try directory.roster()
    for old in roster.admitted {
      guard let host = hosts[manifest?.nodes.first { $0.id == old.node }?.name ?? ""] else {
        continue
      }
      try roster.admit(
        KeyRoster.Member(key: old.key, node: old.node, name: old.name, hosts: [host]))
    }
    try directory.install(roster, at: Timestamp.now())
    if let manifest, !hosts.isEmpty { try move(in: data, manifest) }
  }

  /// The stored addresses of the other nodes lead nowhere, so the new ones become the seeds.
  private func move(in data: String, _ manifest: BackupManifest) throws(Fault) {
    let overrides: Settings = try NodeLauncher(call).overrides()
    var choices: NodeChoices = try NodeChoices(
      call, overrides: overrides, stored: ClusterLayer.read(in: data, schema: overrides.schema))
    if let host = hosts[manifest.node ?? ""] { try choices.complete(host: host) }
    let seeds: [String] = manifest.nodes.filter { $0.name != manifest.node }.compactMap { node in
      HostPort(node.address).map {
        HostPort(host: hosts[node.name] ?? $0.host, port: $0.port).description
      }
    }
    try choices.set("cluster.seeds", seeds.prefix(Limits.memberSeeds).joined(separator: ","))
    _ = try choices.settings()
    try PrivateFile.write(ClusterLayer.path(in: data), choices.toml)
  }
}
