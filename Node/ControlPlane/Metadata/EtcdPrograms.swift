import ClusterMessages
import DiskFiles
import FoundationEssentials
import NodeCore
import Pipes

/// Finds the etcd programs of this machine, and reads their versions. Belongs to the cluster's loop.
final class EtcdPrograms: @unchecked Sendable {
  /// The default of `cluster.etcd_program`. Any other value turns the bundled program off.
  private static let defaultName = "etcd"
  private static let versionLabel = "etcd Version: "
  private static let versionTimeout = Interval.seconds(30)

  /// The words of `env` for every run. etcd would obey ETCD_* and send its peers' traffic to HTTP_PROXY, so it inherits nothing.
  static func launcher(in folder: String) -> [String] {
    var words = ["/usr/bin/env", "-i", "-C", folder, "GOMAXPROCS=2", "GOTRACEBACK=none"]
    #if arch(arm64)
      words.append("ETCD_UNSUPPORTED_ARCH=arm64")
    #endif
    return words
  }

  private struct Reading {
    /// The identity of the file, which changes when a package replaces the program.
    let file: String?
    var version = ""
    /// The turn in which the identity was last compared.
    var checkedAt: Instant
  }

  /// The absolute paths of the programs that exist.
  private struct Paths {
    /// The release's program.
    var shipped: String?
    /// The program of `cluster.etcd_program`.
    var named: String?
    var foundAt: Instant?
  }

  private let name: String
  /// The path at which a release has its etcd.
  private let bundledPath: String?
  private let loop: EventLoop
  private let log: Log
  private var lastPaths: Paths = Paths()
  private var readings: [String: Reading] = [:]

  init(name: String, loop: EventLoop, log: Log) {
    self.name = name
    self.loop = loop
    self.log = log
    let own = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
    let prefix = own?.split(separator: "/").dropLast(2).map { "/" + $0 }.joined()
    bundledPath = prefix.map { $0 + "/lib/posthouse/etcd" }
  }

  /// The files are looked up once in a turn of the loop.
  private var paths: Paths {
    if lastPaths.foundAt == loop.now.monotonic { return lastPaths }
    lastPaths = lookUp()
    lastPaths.foundAt = loop.now.monotonic
    return lastPaths
  }

  /// PATH is searched only if the program is not where it was found last.
  private func lookUp() -> Paths {
    let found: String? =
      lastPaths.named.flatMap { ChildProgram.path(of: $0) } ?? ChildProgram.path(of: name)
    return Paths(
      shipped: bundledPath.flatMap { ChildProgram.path(of: $0) },
      named: found.map {
        $0.hasPrefix("/") ? $0 : FileManager.default.currentDirectoryPath + "/" + $0
      })
  }

  /// The release's program, unless the settings name another.
  var bundled: String? { name == Self.defaultName ? paths.shipped : nil }
  private var named: String? { paths.named }

  var isInstalled: Bool { bundled != nil || named != nil }
  var hasOnlyBundled: Bool { bundled != nil && named == nil }

  /// Returns the absolute path of the program for a member of this etcd. A node that has only one program runs that one.
  func path(for etcd: ClusterEtcd) -> String? { path(for: etcd, among: paths) }

  /// The same as `path(for:)`, for a thread that has an instance of its own. A file system that hangs then holds up no loop.
  func pathOffLoop(for etcd: ClusterEtcd) -> String? { path(for: etcd, among: lookUp()) }

  private func path(for etcd: ClusterEtcd, among paths: Paths) -> String? {
    let bundled = name == Self.defaultName ? paths.shipped : nil
    return etcd.bundled ? bundled ?? paths.named : paths.named ?? bundled
  }

  /// Describes the programs to other nodes. `running` is the program of this node's member, if one runs.
  func report(for etcd: ClusterEtcd?, running: String?) -> ClusterEtcdPrograms {
    let bundled = bundled
    var report = ClusterEtcdPrograms(hasBundled: bundled != nil)
    guard let etcd, !etcd.external else { return report }
    report.version = version(of: running ?? path(for: etcd))
    report.bundledVersion = version(of: paths.shipped)
    report.restartDue = etcd.bundled && bundled != nil && running != nil && running != bundled
    return report
  }

  /// Returns a version such as `3.5.30`. The result is empty until the program has answered `--version`.
  private func version(of path: String?) -> String {
    guard let path else { return "" }
    let now: Instant = loop.now.monotonic
    if let known = readings[path], known.checkedAt == now { return known.version }
    readings[path]?.checkedAt = now
    let file = fileIdentity(path)
    if let known = readings[path], known.file == file || file == nil { return known.version }
    readings[path] = Reading(file: file, checkedAt: now)
    readVersion(of: path)
    return ""
  }

  private func readVersion(of path: String) {
    let events = ChildProgram.Events(
      line: { [self] bytes in
        let line = String(decoding: bytes, as: UTF8.self)
        guard line.hasPrefix(Self.versionLabel) else { return }
        let version = String(line.dropFirst(Self.versionLabel.count).prefix(32))
        loop.post { [self] in readings[path]?.version = version }
      }, complaint: { _ in }, end: { _ in })
    let child = try? ChildProgram(
      Self.launcher(in: "/") + [path, "--version"], longest: 4_096, diesAtOnce: true, events)
    loop.schedule(after: Self.versionTimeout) { [self] in
      child?.abort(milliseconds: 0)
      guard readings[path]?.version == "" else { return }
      log.warn("etcd does not print its version", ["program": .of(path)])
      readings[path] = nil
    }
  }
}
