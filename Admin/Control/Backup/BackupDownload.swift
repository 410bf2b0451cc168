internal import AdminMessages
internal import Backups
internal import Base
internal import BaseCrypto
internal import Glibc
internal import ManagedTls
internal import Report
internal import Settings

/// The download takes a snapshot on every node, and fetches the files through one node.
///
/// All nodes must have one revision of the map from before the first snapshot until after their own. Each slot
/// then had one owner throughout, and that owner's snapshot has all that the slot had acknowledged.
///
/// The snapshots are not simultaneous, so a write from that interval may be missing although a later one in another slot is
/// present. Slots may move again while the files are read. The nodes record the backup only once it is verified and renamed,
/// and an interrupted download starts again.
///
/// In a managed cluster, each node's folder gets a new key and a roster that alone admits these keys. So restored nodes link
/// neither to the running cluster nor to nodes from another backup.
final class BackupDownload {
  struct Part {
    var node: BackupManifest.Node
    var files: [AdminBackupFile] = []
    var roster: [UInt8] = []
  }

  /// An obstacle may pass or last, which the command cannot tell. So the remedy covers both.
  private struct Obstacle {
    let text: String
    var remedy: String =
      "If posthouse check shows progress, wait longer with --timeout. Otherwise follow its advice, or leave out a node "
      + "that does not serve with --without"
  }

  /// A piece grows while it arrives within `pieceTime`, and shrinks otherwise, so that it never occupies a slow link for long.
  private static let pieceBytes: ClosedRange<UInt32> = (32 << 10)...(2 << 20)
  private static let pieceTime: Interval = .seconds(1)
  private static let pauseMicroseconds: UInt32 = 250_000

  private let call: Call
  private let link: any AdminLink
  private let timeout: Interval
  private let lease: Interval
  private var snapshot: UInt64 = 0
  /// These nodes may have a snapshot.
  private var holders: [BackupManifest.Node] = []
  private var renewedAt: Instant = Timestamp.monotonic()
  private(set) var cluster: String = ""
  private(set) var taken: Instant = Timestamp.now()
  private(set) var parts: [Part] = []
  private(set) var omitted: [BackupManifest.Node] = []
  private(set) var bytes: UInt64 = 0
  /// The key is the newest that any node has shown; nil if none has one.
  private(set) var recoveryKey: RecoveryKey.Public?
  private var recoveryKeySerial: UInt64 = 0

  init(_ call: Call) throws(Fault) {
    self.call = call
    timeout = try call.timeout()
    lease = .seconds(2 * min(max(timeout.wholeSeconds, 3), 300))
    link = try call.link()
    if link.isOffline {
      throw Fault(.unreachable, "the node is not running: start it, or use posthouse backup create")
    }
  }

  // MARK: snapshots

  /// Repeats the snapshots until they fit together, or the timeout has passed.
  func takeSnapshots(without names: [String]) throws(Fault) {
    let deadline: Instant = Timestamp.monotonic() + timeout
    while let obstacle = try attempt(without: names) {
      releaseAll()
      guard Timestamp.monotonic() < deadline else {
        throw Fault(
          .conflict,
          "no backup was made, because it could lack data: \(obstacle.text). \(obstacle.remedy)")
      }
      call.renderer.progress("waiting: \(obstacle.text)")
      usleep(4 * Self.pauseMicroseconds)
    }
  }

  /// Returns the reason why the cluster cannot be backed up now, or nil.
  private func attempt(without names: [String]) throws(Fault) -> Obstacle? {
    taken = Timestamp.now()
    snapshot = Random.uint64()
    let entry: BackupManifest.Node = BackupManifest.Node(name: "the node", id: .none, version: "")
    guard let first = try ask(entry, AdminBackupStep(action: .survey)).survey else {
      throw Fault(.internal, "the node does not describe its cluster")
    }
    noteRecoveryKey(of: first)
    if let obstacle = try choose(from: first, without: names) { return obstacle }
    func obstacle(_ survey: AdminBackupSurvey?, at node: BackupManifest.Node) -> Obstacle? {
      if let text = survey?.obstacles.first { return Obstacle(text: "\(node.name): \(text)") }
      if survey?.revision == first.revision { return nil }
      return Obstacle(
        text:
          "\(node.name) has revision \(survey?.revision ?? 0) of the ring, not \(first.revision)")
    }
    for (at, part) in parts.enumerated() {
      let survey: AdminBackupSurvey? = try ask(part.node, AdminBackupStep(action: .survey)).survey
      if let found = obstacle(survey, at: part.node) { return found }
      parts[at].node.version = survey?.version ?? ""
      if let survey { noteRecoveryKey(of: survey) }
    }
    for part in parts {
      holders.append(part.node)
      try ask(
        part.node,
        AdminBackupStep(
          action: .begin, leaseSeconds: UInt32(lease.wholeSeconds), encrypts: recoveryKey != nil))
    }
    while let at = parts.firstIndex(where: \.files.isEmpty) {
      call.renderer.progress("\(parts[at].node.name): taking a snapshot")
      try renewIfDue()
      let listed: AdminBackupStepResult = try ask(parts[at].node, AdminBackupStep(action: .list))
      if let found = obstacle(listed.survey, at: parts[at].node) { return found }
      parts[at].files = listed.files
      parts[at].roster = listed.roster
      if listed.files.isEmpty { usleep(Self.pauseMicroseconds) }
    }
    return nil
  }

  private func noteRecoveryKey(of survey: AdminBackupSurvey) {
    guard let key = RecoveryKey.Public(survey.recoveryKey),
      recoveryKey == nil || survey.recoveryKeySerial > recoveryKeySerial
    else { return }
    recoveryKey = key
    recoveryKeySerial = survey.recoveryKeySerial
  }

  /// Divides the nodes into `parts` and `omitted`, and returns an obstacle or nil.
  private func choose(
    from survey: AdminBackupSurvey, without names: [String]
  ) throws(Fault) -> Obstacle? {
    if let unknown = names.first(where: { !survey.nodes.map(\.name).contains($0) }) {
      throw Fault(.notFound, "--without \(unknown): the cluster has no such node")
    }
    cluster = survey.cluster
    parts = []
    omitted = []
    for row in survey.nodes.sorted(by: { $0.name < $1.name }) {
      var node: BackupManifest.Node = BackupManifest.Node(
        name: row.name, id: NodeID(row.id), version: "", address: row.address)
      if !names.contains(row.name) {
        parts.append(Part(node: node))
      } else if row.slots == 0 || call.parsed.has("--allow-loss") {
        node.lostSlots = UInt32(clamping: row.slots)
        omitted.append(node)
      } else {
        return Obstacle(
          text: "\(row.name) owns \(row.slots) slots that have not failed over",
          remedy:
            "Start \(row.name) and omit --without, or add --allow-loss to back up what the other nodes have"
        )
      }
    }
    if parts.isEmpty { throw Fault(.conflict, "no backup was made: --without leaves no node") }
    return nil
  }

  /// Returns all that the nodes' rosters know; nil unless the cluster is managed.
  func roster() throws(Fault) -> KeyRoster? {
    guard let first = parts.first(where: { !$0.roster.isEmpty }) else { return nil }
    var merged: KeyRoster = try KeyRoster(decoding: first.roster)
    for part in parts { try merged.merge(KeyRoster(decoding: part.roster), from: part.node.id) }
    return merged
  }

  // MARK: files

  /// Writes a node's files into the folder, and releases its snapshot.
  func fetch(_ part: Part, into folder: BackupFolder) throws(Fault) -> [BackupManifest.File] {
    let total: String = Shown.size(parts.flatMap(\.files).reduce(0) { $0 &+ $1.bytes })
    var length: UInt32 = Self.pieceBytes.lowerBound
    let files: [BackupManifest.File] = try part.files.indices.map { at throws(Fault) in
      let file: AdminBackupFile = part.files[at]
      return try folder.write(file.path) { offset throws(Fault) in
        if offset == file.bytes { return [] }
        try renewIfDue()
        let began: Instant = Timestamp.monotonic()
        let piece: [UInt8] = try ask(
          part.node,
          AdminBackupStep(action: .read, file: UInt32(at), offset: offset, length: length)
        ).piece
        guard !piece.isEmpty, piece.count <= file.bytes - offset else {
          throw Fault(.damaged, "\(part.node.name): \(file.path) has changed its size")
        }
        if Timestamp.monotonic() - began > Self.pieceTime {
          length = max(length / 2, Self.pieceBytes.lowerBound)
        } else if piece.count == length {
          length = min(length * 2, Self.pieceBytes.upperBound)
        }
        bytes += UInt64(piece.count)
        call.renderer.progress("\(part.node.name): \(Shown.size(bytes)) of \(total) copied")
        return piece
      }
    }
    release(part.node)
    return files
  }

  /// Tells the nodes that the backup is stored, and returns those that did not answer.
  func confirm(in directory: String) -> [String] {
    parts.map(\.node).filter { node in
      let path: String = directory + "/" + node.folder
      return (try? ask(node, AdminBackupStep(action: .confirm, directory: path))) == nil
    }.map(\.name)
  }

  func releaseAll() { holders.forEach(release) }

  /// A node that does not hear of the release removes its snapshot when the lease ends.
  private func release(_ node: BackupManifest.Node) {
    holders.removeAll { $0.id == node.id }
    _ = try? ask(node, AdminBackupStep(action: .release), retries: 0)
  }

  private func renewIfDue() throws(Fault) {
    guard (Timestamp.monotonic() - renewedAt).nanoseconds > lease.nanoseconds / 8 else { return }
    for node in holders { try ask(node, AdminBackupStep(action: .renew)) }
    renewedAt = Timestamp.monotonic()
  }

  /// Every step can be repeated, so a broken connection does not end the backup.
  @discardableResult
  private func ask(
    _ node: BackupManifest.Node, _ step: AdminBackupStep, retries: Int = 2
  ) throws(Fault) -> AdminBackupStepResult {
    var request: AdminBackupStep = step
    request.node = node.id.value
    request.snapshot = snapshot
    do throws(Fault) {
      return try link.call(AdminService.downloadBackup, request, timeout: timeout)
    } catch {
      let isSilent: Bool = [.unreachable, .unavailable, .deadlineExceeded].contains(error.code)
      if isSilent, retries > 0 {
        usleep(4 * Self.pauseMicroseconds)
        return try ask(node, step, retries: retries - 1)
      }
      if error.code == .unimplemented {
        throw Fault(
          .unimplemented,
          "no backup was made: \(node.name) runs a version before 0.4.0. Upgrade it, or run posthouse backup create on each node"
        )
      }
      if node.id == .none { throw error }
      guard isSilent else {
        let remedy: String =
          error.code == .diskFull ? ". To leave that node out, add --without \(node.name)" : ""
        throw Fault(error.code, "no backup was made: \(node.name): \(error)\(remedy)")
      }
      let names: [String] = step.action == .survey ? namesOfNodesDown(with: node) : [node.name]
      throw Fault(
        .unavailable,
        "no backup was made: \(node.name) does not answer (\(error)). To back up the nodes that are up, add "
          + names.map { "--without \($0)" }.joined(separator: " "))
    }
  }

  /// A region's nodes fail together, and one message names them all.
  private func namesOfNodesDown(with silent: BackupManifest.Node) -> [String] {
    let down: [String] = ((try? NodeView.list(call))?.nodes ?? []).filter(NodeView.isDown).map(
      \.name)
    return parts.map(\.node.name).filter { $0 == silent.name || down.contains($0) }
  }
}
