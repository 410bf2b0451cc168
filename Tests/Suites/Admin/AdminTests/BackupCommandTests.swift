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

  /// Gives only n2 a recovery key, and saves that key in the file `key`.
  func encrypt() throws -> RecoveryKey {
    let key: RecoveryKey = RecoveryKey()
    try save("key", Array(key.text.utf8))
    tamper = { step, result in
      if step.node == 2 { result.survey?.recoveryKey = key.publicHalf.bytes }
    }
    return key
  }

  func save(_ file: String, _ bytes: [UInt8]) throws {
    try Data(bytes).write(to: URL(filePath: base + "/" + file))
  }

  func load(_ file: String) throws -> [UInt8] {
    [UInt8](try Data(contentsOf: URL(filePath: base + "/" + file)))
  }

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

  @Test("A node with slots is left out only on the operator's word")
  func without() throws {
    let lab: BackupLab = try BackupLab()
    #expect(lab.run("cluster backup @/all --without n2 --timeout 1ms") == .conflict)
    #expect(lab.error.contains("--allow-loss") && !lab.error.contains("later"))
    #expect(lab.run("cluster backup @/all --without n1 --without n2 --allow-loss") == .conflict)
    #expect(lab.run("cluster backup @/all --without n2 --allow-loss") == .done, "\(lab.error)")
    #expect(try lab.names("/all") == ["manifest.json", "n1"])
    #expect(lab.run("backup verify @/all -o json") == .done, "\(lab.error)")
    #expect(lab.error.contains("slots that n2 still owned"))
  }

  @Test("One refusal names all nodes that are down")
  func down() {
    let nodes: [AdminBackupNode] = [1, 2, 3].map { AdminBackupNode(id: $0, name: "n\($0)") }
    let shell: Shell = Shell { path, bytes throws(Fault) in
      if path == AdminService.listNodes.path {
        let dead: AdminClusterNode = AdminClusterNode(name: "n3", member: "dead")
        return [AdminListNodesResponse(nodes: [dead]).encoded()]
      }
      if try request(bytes, as: AdminBackupStep.self).node > 1 { throw Fault(.unreachable) }
      return [AdminBackupStepResult(survey: AdminBackupSurvey(nodes: nodes)).encoded()]
    }
    #expect(
      shell.run("cluster backup /tmp/posthouse-\(UInt64.random(in: 0 ... .max))") == .unreachable)
    #expect(shell.terminal.error.contains("--without n2 --without n3"))
  }

  @Test("One node's recovery key encrypts all parts, which restore only with that key")
  func encrypted() throws {
    let lab: BackupLab = try BackupLab()
    let key: RecoveryKey = try lab.encrypt()
    #expect(lab.run("cluster backup @/all -o name") == .done && lab.error.isEmpty, "\(lab.error)")
    #expect(lab.steps.filter { $0.action == .begin }.map(\.encrypts) == [true, true])
    for file in try lab.from.checkpointFiles() where file != "BACKUP" {
      #expect(FileCipher.recipient(of: try lab.load("all/n1/" + file)) == key.publicHalf)
    }
    #expect(lab.run("backup verify @/all") == .done, "\(lab.error)")
    #expect(lab.run("backup verify @/all --recovery-key-file @/key") == .done, "\(lab.error)")
    let restore: String = "backup restore --from @/all --node n1 --data @/to"
    #expect(lab.run(restore) == .usage && lab.error.contains(key.publicHalf.fingerprint))
    #expect(lab.run(restore + " --recovery-key-file @/none") == .notFound)
    let typo: String = key.text.dropLast(9) + (key.text.dropLast(8).hasSuffix("a") ? "b" : "a")
    for text in [RecoveryKey().text, String(key.text.dropLast()), typo + key.text.suffix(8), ""] {
      try lab.save("bad", Array(text.utf8))
      for line in [restore, restore + " --allow-damage", "backup verify @/all"] {
        #expect(lab.run(line + " --recovery-key-file @/bad") == .usage)
        #expect(!lab.error.contains(key.text.dropFirst(12).prefix(20)))
      }
    }
    #expect(try lab.names() == ["all", "bad", "data", "from", "key"])
    try lab.save("key", Array("\u{feff}\(key.text) \t\r\n\r\n".utf8))
    #expect(lab.run(restore + " --recovery-key-file @/key") == .done, "\(lab.error)")
    #expect(try lab.load("to/signing-keys.json") == Array("{}".utf8))
    #expect(lab.run("backup restore --from @/from --data @/old --recovery-key-file @/key") == .done)
  }

  @Test("Without a recovery key, even output for programs comes with a warning")
  func clear() throws {
    let lab: BackupLab = try BackupLab()
    #expect(lab.run("cluster backup @/all -o name") == .done)
    #expect(lab.error.contains("can sign admin tokens") && !lab.steps.contains { $0.encrypts })
  }

  @Test("An encrypted backup is salvaged without its manifests, and only the damaged byte is wrong")
  func salvage() throws {
    let lab: BackupLab = try BackupLab()
    _ = try lab.encrypt()
    #expect(lab.run("cluster backup @/all") == .done, "\(lab.error)")
    var bytes: [UInt8] = try lab.load("all/n1/signing-keys.json")
    bytes[FileCipher.headerBytes] ^= 1
    try lab.save("all/n1/signing-keys.json", bytes)
    let restore: String = "backup restore --from @/all/n1 --data @/to --recovery-key-file @/key"
    #expect(lab.run(restore) == .failed && lab.error.contains("signing-keys.json"))
    DirectoryCopy.remove(lab.base + "/all/n1/manifest.json")
    #expect(lab.run("backup restore --from @/all/n1 --data @/to --allow-damage") == .usage)
    #expect(lab.run(restore + " --allow-damage") == .done, "\(lab.error)")
    #expect(try lab.load("to/signing-keys.json") == Array("z}".utf8))
    #expect(try lab.load("to/db/CURRENT") == lab.load("from/db/CURRENT"))
  }

  @Test(
    "A file of any size decrypts, but not if it is cut, extended or renamed",
    arguments: [0, 1, (1 << 20) - 1, 1 << 20, (1 << 20) + 1, 2 << 20])
  func cipher(size: Int) throws {
    let lab: BackupLab = try BackupLab()
    let key: RecoveryKey = RecoveryKey()
    let folder: BackupFolder = BackupFolder(lab.base, encryptingTo: key.publicHalf)
    let plain: [UInt8] = [UInt8](repeating: 7, count: size)
    _ = try folder.write("file") { Array(plain.dropFirst(Int($0)).prefix(700_000)) }
    func decrypt(_ file: String, into copy: BackupFolder? = nil) -> UInt64? {
      try? folder.decrypt(file, with: key, into: copy, salvages: false) { _ in }
    }
    #expect(decrypt("file", into: lab.from) == UInt64(size))
    let isSame: Bool = try lab.load("from/file") == plain
    #expect(isSame)
    let sealed: [UInt8] = try lab.load("file")
    try lab.save("other", sealed)
    #expect(decrypt("other") == nil)
    let ends: [Int] = [
      0, FileCipher.headerBytes, FileCipher.headerBytes + FileCipher.sealedChunkBytes,
      sealed.count - 1,
    ]
    for changed in ends.filter({ $0 < sealed.count }).map({ Array(sealed[..<$0]) }) + [sealed + [0]]
    {
      try lab.save("file", changed)
      #expect(decrypt("file") == nil)
    }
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
