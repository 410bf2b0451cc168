import AdminMessages
import BaseCrypto
import ControlPlane
import FoundationEssentials
import NodeCore
import Operations
import Pipes
import RegistryHost
package import Settings
import SlotStore

/// The test finds out whether the command that has started this process would start the same node from the files as they are now.
/// The test runs in the process, so it has the user, the environment and the mounts of the service.
///
/// It does not see changes to a systemd unit or to a container's definition. It binds no address, and does not read the content
/// of the database or of etcd. If `posthoused` has been replaced, it also runs the new program with `--check`.
package final class RestartTest: Sendable {
  private let arguments: [String] = Array(CommandLine.arguments.dropFirst())
  private let program: String
  private let programAtStart: String?
  private let configuration: String?
  private let nextSettings: NextSettings
  private let ownTest: ProgramTest = ProgramTest()
  private let etcdTest: ProgramTest = ProgramTest()
  private let deletedFiles: DeletedFiles = DeletedFiles()

  /// Make the test when the process starts.
  package init(_ settings: Settings) {
    let real: String =
      (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? ""
    // The command may name a symbolic link, which an upgrade points to another release.
    let named: String = CommandLine.arguments.first.flatMap { ChildProgram.path(of: $0) } ?? real
    program = real.isEmpty || fileIdentity(named) == fileIdentity(real) ? named : real
    programAtStart = fileIdentity(program)
    configuration = settings.file
    nextSettings = NextSettings(arguments: arguments, atStart: settings)
  }

  /// Makes the test a part of the node's reports.
  package func attach(to host: NodeHost) {
    let data: String? = fileIdentity(host.settings.data)
    host.selfTest.enable(on: host.loops[0], store: host.store) { [self, weak host] in
      host.map { problems(of: $0, data: data) } ?? []
    }
  }

  /// `data` is the identity of the directory that the node has opened.
  private func problems(of host: NodeHost, data: String?) -> [AdminTrouble] {
    let isReplaced: Bool = fileIdentity(program) != programAtStart
    do throws(Fault) {
      // Another release may have other settings, so its own `--check` decides about them.
      let next: NodeSettings =
        isReplaced ? (try? nextSettings.read()) ?? host.settings : try nextSettings.read()
      guard fileIdentity(next.data) == data else {
        throw Fault(.badSetting, "data = \(next.data) is not the directory that the node runs on")
      }
      let identity: NodeIdentity? = try NodeHost.checkCertificates(next).node
      if let cluster = host.cluster {
        try ClusterRows.Identity(node: cluster.own, incarnation: 0, cluster: cluster.clusterName)
          .check(against: identity, data: next.data)
      }
      try NodeHost.checkFiles(next)
      let keys: [String] =
        [SigningKeys.fileName] + (host.peerRelay == nil ? [] : [PeerRelay.keyFile])
      if let lost = keys.first(where: { fileIdentity(next.data + "/" + $0) == nil }) {
        throw Fault(.notFound, "\(next.data)/\(lost) is missing, so a start would make a new key")
      }
      var found: [AdminTrouble] =
        try testProgram(isReplaced: isReplaced) + testEtcd(of: host, with: next)
      if let path = deletedFiles.find(in: next.data) {
        found.append(
          Self.warning("\(path) was deleted while in use", "posthouse cluster backup DIR"))
      }
      return found
    } catch {
      // A new process would have free descriptors.
      if error.detail.includes("Too many open files") {
        return [Self.warning("cannot test a start: \(error.detail)", "see the line files")]
      }
      return [
        AdminTrouble(
          check: "restart", found: "not safe to restart: \(error.detail)",
          cure: "repair this while the node still runs")
      ]
    }
  }

  private func testProgram(isReplaced: Bool) throws(Fault) -> [AdminTrouble] {
    let command: [String] = [program] + (isReplaced ? ["--check"] + arguments : ["--version"])
    switch ownTest.run(command, files: [program, configuration].compactMap(\.self)) {
    case .failed(let why): throw Fault(.unavailable, "\(program) \(command[1]) fails: \(why)")
    case .unknown where isReplaced:
      return [Self.warning("the new \(program) is being tested", "check again in a few seconds")]
    case .unknown, .succeeded: return []
    }
  }

  /// A node starts without its etcd member, so a failure of that program is a warning.
  private func testEtcd(of host: NodeHost, with next: NodeSettings) -> [AdminTrouble] {
    guard let cluster = host.cluster, let storage = next.cluster?.metadata else { return [] }
    do throws(Fault) {
      guard let (path, command) = try cluster.etcd.versionCommand(after: storage),
        case .failed(let why) = etcdTest.run(command, files: [path])
      else { return [] }
      throw Fault(.unavailable, "\(path) --version fails: \(why)")
    } catch {
      return [
        Self.warning(
          "would start without etcd: \(error.detail)",
          "install etcd again, or correct cluster.etcd_program or cluster.metadata")
      ]
    }
  }

  private static func warning(_ found: String, _ cure: String) -> AdminTrouble {
    AdminTrouble(check: "restart", warning: true, found: found, cure: cure)
  }
}
