import AdminMessages
import Base
import Codec
import Foundation
import Store
import Testing

@testable import Backups
@testable import Control

/// The fake cluster has the nodes n1 and n2, which both serve the checkpoint in `from`.
private final class BackupLab {
  let base: String = "/tmp/posthouse-backup-\(UInt64.random(in: 0 ... .max))"
  var from: BackupFolder { BackupFolder(base + "/from") }
  var steps: [AdminBackupStep] = []
  var tamper: (AdminBackupStep, inout AdminBackupStepResult) throws(Fault) -> Void = { _, _ in }
  var error: String = ""

  init() throws {
    try FileManager.default.createDirectory(atPath: base, withIntermediateDirectories: false)
    let store: Store = try Store(path: base + "/data")
    var set: WriteSet = WriteSet()
    set.put(.state, key: [1], value: [2])
    try store.write(set, synced: false)
    try store.checkpoint(to: from.path)
    try store.close()
    _ = try from.write("signing-keys.json", bytes: Array("{}".utf8))
  }

  deinit { try? FileManager.default.removeItem(atPath: base) }

  func names(_ folder: String = "") throws -> [String] { try DirectoryCopy.names(base + folder) }

  /// Runs a command, in which `@` stands for the lab's directory.
  func run(_ line: String) -> ExitCode {
    let shell: Shell = Shell { [self] _, bytes throws(Fault) in
      [try answer(request(bytes)).encoded()]
    }
    defer { error = shell.terminal.error }
    return shell.run(line.replacing("@", with: base))
  }

  private func answer(_ step: AdminBackupStep) throws(Fault) -> AdminBackupStepResult {
    steps.append(step)
    let nodes: [AdminBackupNode] = [1, 2].map { AdminBackupNode(id: $0, name: "n\($0)", slots: 1) }
    var result: AdminBackupStepResult = AdminBackupStepResult(
      survey: AdminBackupSurvey(version: "0.4.0", cluster: "prod", revision: 7, nodes: nodes))
    result.files = try from.checkpointFiles().map { file throws(Fault) in
      AdminBackupFile(path: file, bytes: try from.size(of: file))
    }
    if step.action == .read {
      let file: String = result.files[Int(step.file)].path
      result.piece = try from.read(file, at: step.offset, count: Int(step.length))
    }
    try tamper(step, &result)
    return result
  }
}

@Suite(.timeLimit(.minutes(10))) struct BackupCommandTests {
  @Test("backup restore copies all but the lock into a new or empty directory, and marks it")
  func restore() throws {
    let lab: BackupLab = try BackupLab()
    #expect(lab.run("backup restore --from @/from --data @/to") == .done, "\(lab.error)")
    #expect(
      try lab.names("/to") == [
        "BACKUP", "HEADMARK", "SYNCMARK", "audit.head", "audit.log", "db", "signing-keys.json",
      ])
    #expect(lab.run("backup restore --from @/from --data @/to") == .conflict)
    #expect(lab.error.contains("is not empty") && lab.steps.isEmpty)
    #expect(lab.run("backup restore --from @/nothing --data @/new") == .notFound)
    #expect(lab.run("backup restore --from @/from --data @/from/inside") == .usage)
    #expect(lab.run("backup restore --from @/data --data @/copy") == .done, "\(lab.error)")
    #expect(try lab.names() == ["copy", "data", "from", "to"])
  }

  @Test("No node starts on an interrupted restore, which can be repeated")
  func interrupted() throws {
    let lab: BackupLab = try BackupLab()
    try FileManager.default.createDirectory(
      atPath: lab.base + "/to/.restore/db", withIntermediateDirectories: true)
    #expect(throws: Fault.self) { try Store(path: lab.base + "/to") }
    #expect(lab.run("backup restore --from @/from --data @/to") == .done, "\(lab.error)")
  }

  @Test("A link inside a backup is not followed, and nothing is left behind")
  func links() throws {
    let lab: BackupLab = try BackupLab()
    #expect(lab.run("cluster backup @/all") == .done, "\(lab.error)")
    DirectoryCopy.remove(lab.base + "/all/n1/db")
    for link in ["/from/db/link", "/all/n1/db"] {
      try FileManager.default.createSymbolicLink(
        atPath: lab.base + link, withDestinationPath: lab.base + "/all/n2/db")
    }
    #expect(lab.run("backup restore --from @/from --data @/to") == .conflict)
    #expect(lab.run("backup restore --from @/all --node n1 --data @/to") == .failed)
    #expect(try lab.names() == ["all", "data", "from"])
  }

  @Test(
    "No name from a node or a manifest leaves the directory",
    arguments: ["../out", "/out", "db/..", "db/../../out", "db//x", "", "a\u{0}b", "../\u{301}x"])
  func paths(name: String) throws {
    let lab: BackupLab = try BackupLab()
    lab.tamper = { _, result in result.files[0].path = name }
    #expect(lab.run("cluster backup @/all") == .failed && lab.error.contains("no valid name"))
    #expect(try lab.names() == ["data", "from"])
    let node: BackupManifest.Node = .init(name: name, id: NodeID(1), version: "0.4.0")
    #expect(node.folder == NodeID(1).description)
    var manifest: BackupManifest = .init(taken: .zero, cluster: "", node: name, nodes: [node])
    manifest.files = [try lab.from.digest("BACKUP")]
    #expect(try BackupManifest(decoding: manifest.encoded, path: "m") == manifest)
    manifest.files[0].path = name
    #expect(throws: Fault.self) { try BackupManifest(decoding: manifest.encoded, path: "m") }
  }

  @Test("A change of the ring during the snapshots discards them all")
  func ringChanges() throws {
    let lab: BackupLab = try BackupLab()
    var spoiled: UInt64?
    lab.tamper = { step, result in
      guard step.action == .list, step.node == 2, spoiled == nil else { return }
      spoiled = step.snapshot
      result.survey?.revision += 1
    }
    #expect(lab.run("cluster backup @/all --timeout 5m") == .done, "\(lab.error)")
    let first: [AdminBackupStep] = lab.steps.filter { $0.snapshot == spoiled }
    #expect(first.count { $0.action == .release } == 2 && !first.contains { $0.action == .read })
    #expect(lab.run("backup verify @/all") == .done)
  }

  @Test("A backup that could lack data is neither stored nor recorded")
  func incomplete() throws {
    let lab: BackupLab = try BackupLab()
    #expect(lab.run("cluster backup @/all --without n2 --timeout 1ms") == .conflict)
    lab.tamper = { _, result in result.survey?.obstacles = ["3 slots are moving"] }
    #expect(lab.run("cluster backup @/all --timeout 1ms") == .conflict)
    lab.tamper = { step, _ throws(Fault) in if step.node == 2 { throw Fault(.unimplemented) } }
    #expect(lab.run("cluster backup @/all") != .done && lab.error.contains("n2 runs a version"))
    lab.tamper = { step, result in if step.node == 2 { result.piece.reverse() } }
    #expect(lab.run("cluster backup @/all") == .failed && lab.error.contains("n2/"))
    #expect(try lab.names() == ["data", "from"])
    #expect(!lab.steps.contains { $0.action == .confirm })
  }

  @Test("backup create asks for an absolute directory")
  func create() throws {
    let shell = Shell { _, bytes throws(Fault) in
      let asked: AdminCreateBackupRequest = try request(bytes)
      #expect(asked.directory == FileManager.default.currentDirectoryPath + "/b1")
      return [AdminBackupProgress(bytes: 5, done: true, directory: asked.directory).encoded()]
    }
    #expect(shell.run("backup create b1") == .done)
    let cut = Shell { _, _ in [] }
    #expect(cut.run("backup create /b1") == .unreachable)
  }
}
