import Base
import Digest
import Foundation
import Report
import Testing

private typealias Lines = [[UInt8]]

private func verdict(_ files: Lines..., wanted: Set<String> = []) -> AuditVerdict {
  AuditVerdict(
    files.enumerated().map { index, lines in
      var check = AuditCheck(file: "f\(index)", wanted: wanted) { sha256($0) }
      for line in lines { check.receive(line: line) }
      return check
    })
}

extension AuditVerdict {
  fileprivate var place: String? { problem.map { "\($0.place.file):\($0.place.line)" } }
}

/// An audit log in a directory of its own.
private final class LogFolder {
  private let directory: String = "/tmp/posthouse-audit-\(UInt64.random(in: 0 ... .max))"
  var path: String { directory + "/audit.log" }

  init() { mkdir(directory, 0o700) }
  deinit { try? FileManager.default.removeItem(atPath: directory) }

  func open() throws -> AuditLog { try AuditLog(path: path) { sha256($0) } }

  /// Writes entries in one run of a node.
  func write(_ count: Int, _ entry: AuditEntry = .sample) throws {
    let log = try open()
    for _ in 0..<count { log.record(entry) }
    log.stop()
  }

  func lines() -> Lines {
    [UInt8](FileManager.default.contents(atPath: path) ?? Data()).split(separator: 10).map(
      Array.init)
  }
}

extension AuditEntry {
  fileprivate static let sample = AuditEntry(
    actor: "operator", action: "a", subject: "\"x\"\n", outcome: "done")
}

private func poll(_ isMet: () -> Bool) -> Bool {
  for _ in 0..<6_000 where !isMet() { usleep(5_000) }
  return isMet()
}

private func limitFiles(to bytes: rlim_t) {
  signal(SIGXFSZ, SIG_IGN)
  var limit = rlimit()
  getrlimit(__rlimit_resource_t(RLIMIT_FSIZE.rawValue), &limit)
  limit.rlim_cur = min(bytes, limit.rlim_max)
  setrlimit(__rlimit_resource_t(RLIMIT_FSIZE.rawValue), &limit)
}

/// With other tests, this suite proves the following. An altered audit log shows against a recorded head.
@Suite(.timeLimit(.minutes(10))) struct AuditTests {
  private let folder = LogFolder()

  @Test("An entry is a JSON line in a private file, with its actor's details and its values")
  func form() throws {
    var entry = AuditEntry.sample
    entry.actor = AuditActor.adding(
      "agent", "a\tuid=7", to: AuditActor.adding(user: 0, to: "operator"))
    entry.values = AuditValue.changes(from: ["q": "1", "same": "x"], to: ["q": "2", "same": "x"])
    entry.values.append(
      .list("long", Array(repeating: String(repeating: "x", count: 70_000), count: 70)))
    try folder.write(1, entry)
    let object = try #require(
      JSONSerialization.jsonObject(with: Data(folder.lines()[0])) as? [String: Any])
    #expect(
      object["actor"] as? String == "operator" && object["subject"] as? String == entry.subject)
    #expect(object["by"] as? [String: String] == ["uid": "0", "user": "root", "agent": "a uid=7"])
    let values = try #require(object["values"] as? [String: Any])
    #expect(values.count == 2 && values["q"] as? [String: String] == ["old": "1", "new": "2"])
    #expect((values["long"] as? [String])?.last == "[6 items omitted]")
    var facts = stat()
    #expect(stat(folder.path, &facts) == 0 && facts.st_mode & 0o777 == 0o600)
  }

  @Test(
    "The chain continues after a rotation", arguments: ["rename", "truncate", "delete"],
    [false, true])
  func rotation(kind: String, restarts: Bool) throws {
    var log = try folder.open()
    let isWritten = Lock(false)
    log.record(.sample) { result in isWritten.withLock { $0 = result } }
    try #require(poll { isWritten.withLock { $0 } })
    let rotated = folder.lines()
    switch kind {
    case "rename": rename(folder.path, folder.path + "-20270101")
    case "truncate": truncate(folder.path, 0)
    default: unlink(folder.path)
    }
    if restarts { exchange(&log, with: try folder.open()).stop() }
    log.record(.sample)
    log.stop()
    let found = verdict(folder.lines(), rotated)
    #expect(found.problem == nil && found.firstSequence == 1 && found.head?.sequence == 2)
  }

  @Test("The two writers of a hot restart make one chain") func twoWriters() throws {
    let logs = [try folder.open(), try folder.open()]
    for number in 0..<200 { logs[number % 2].record(.sample) }
    for log in logs { log.stop() }
    #expect(verdict(folder.lines()).problem == nil && folder.lines().count == 200)
  }

  @Test("The first altered, removed, swapped or added line is named") func tampering() throws {
    try folder.write(4)
    let lines = folder.lines()
    for index in lines[2].indices {
      var altered = lines[2]
      altered[index] ^= 1
      #expect(verdict([altered, lines[3]], [lines[0], lines[1]]).place == "f0:1")
    }
    #expect(verdict([lines[0], lines[2], lines[3]]).place == "f0:2")
    #expect(verdict([lines[0], lines[2], lines[1], lines[3]]).place == "f0:2")
    #expect(verdict([lines[3]], [], [lines[0], lines[1]]).place == "f0:1")
    #expect(verdict(lines, lines).place == "f1:1")
    #expect(verdict(lines + [Array("rubbish".utf8)]).place == "f0:5")
    let head = try #require(verdict(lines).head?.hash)
    #expect(verdict(lines, [], wanted: [head]).unseen.isEmpty)
    #expect(verdict(lines.dropLast(), wanted: [head]).unseen == [head])
  }

  @Test("Entries wait for a full disk, and those that a restart loses are counted") func fullDisk()
    async
  {
    await #expect(processExitsWith: .success) {
      let folder = LogFolder()
      let log = try folder.open()
      limitFiles(to: 400)
      for _ in 0..<5 { log.record(.sample) }
      try #require(poll { log.failures > 0 })
      limitFiles(to: .max)
      try #require(poll { folder.lines().count == 5 })
      limitFiles(to: 400)
      for _ in 0..<3 { log.record(.sample) }
      log.stop()
      limitFiles(to: .max)
      try folder.write(0)
      #expect(verdict(folder.lines()).problem == nil)
      #expect(
        String(decoding: folder.lines()[5], as: UTF8.self).contains(#"lost","subject":"3 entries"#))
    }
  }

  @Test("A torn last line is kept and named", arguments: [false, true]) func torn(isRotated: Bool)
    throws
  {
    try folder.write(2)
    try AppendedFile(path: folder.path).append(Array("{\"sequence\":3,\"ti".utf8))
    let rotated: Lines = isRotated ? folder.lines() : []
    if isRotated { rename(folder.path, folder.path + ".1") }
    try folder.write(1)
    let found = verdict(folder.lines(), rotated)
    #expect(found.problem == nil && found.repairs == 1 && found.head?.sequence == 4)
  }
}
