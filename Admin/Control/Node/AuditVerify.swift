internal import Base
internal import Digest
internal import Glibc
internal import Json
internal import Loop
internal import Pipes
internal import Report
internal import Settings

/// Reads files only, and asks no node.
enum AuditVerify: Command {
  static let form: CommandForm = CommandForm(
    "audit verify",
    "Check the hash chain of one node's audit log. Default: all audit.log* in the data directory. "
      + "The files may come in any order, and compressed ones require gzip. A fault is named with its file and line, "
      + "and the exit code is 1. Missing old files are no error, so check the first sequence number.",
    arguments: [CommandArgument("FILE...", required: false)],
    options: [
      CommandOption(
        "--head", value: "HASH", "A head printed earlier, which the chain must contain.")
    ],
    examples: [
      "posthouse audit verify --data /var/lib/posthouse",
      "posthouse audit verify audit.log audit.log.1 audit.log.2.gz",
    ])

  static func run(_ call: Call) throws(Fault) {
    let recorded: String? = call.parsed.value("--head")?.lowercased()
    if let recorded, Text.hexDecode(recorded)?.count != 32 {
      throw Fault(.usage, "--head requires a hash of 64 hexadecimal digits")
    }
    var paths: [String] = call.parsed.arguments
    var own: AuditLink?
    if paths.isEmpty {
      let directory: String = try dataDirectory(call)
      // The head is read first, so that a running node's files are not behind it.
      own = AuditHead.read(ofLog: directory + "/audit.log")?.last
      paths = try DirectoryCopy.names(directory).filter { $0.hasPrefix("audit.log") }.map {
        directory + "/" + $0
      }
      if paths.isEmpty { throw Fault(.notFound, "\(directory) has no audit log") }
    }
    let wanted: Set<String> = Set([recorded, own?.hash].compactMap(\.self))
    let verdict: AuditVerdict = AuditVerdict(
      try paths.map { path throws(Fault) in try check(path, wanted: wanted) })
    var problem: String? = verdict.problem.map { "\($0.place.file):\($0.place.line): \($0.text)" }
    if problem == nil, let recorded, verdict.unseen.contains(recorded) {
      problem =
        "no entry has the hash \(recorded): the log was cut or rewritten, or a file is missing"
    }
    if problem == nil, let own, own != .genesis, verdict.unseen.contains(own.hash) {
      problem = "the files lack entry \(own.sequence), which audit.head names as the node's last"
    }
    guard let problem else {
      return call.renderer.show(view(verdict, files: paths.count, isAnchored: recorded != nil))
    }
    let place: AuditCheck.Place? = verdict.problem?.place
    let members: [JsonMember] = [
      ("intact", .bool(false)), ("problem", .string(problem)),
      ("file", place.map { .string($0.file) } ?? .null),
      ("line", place.map { .count($0.line) } ?? .null),
    ]
    call.renderer.show(
      .record(
        [Field("Chain", "broken"), Field("Problem", problem)], .object(members), name: problem))
    call.outcome = .failed
  }

  private static func dataDirectory(_ call: Call) throws(Fault) -> String {
    guard case .data(let directory, _) = try NodeTarget.find(call.parsed, call.environment) else {
      throw Fault(
        .usage, "audit verify reads files: name them, or the node's directory with --data")
    }
    return directory
  }

  private static func check(_ path: String, wanted: Set<String>) throws(Fault) -> AuditCheck {
    let descriptor: Int32 = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw DirectoryCopy.fault("cannot read \(path)") }
    defer { close(descriptor) }
    var magic: [UInt8] = [0, 0]
    if unsafe pread(descriptor, &magic, 2, 0) < 0, errno == EISDIR {
      throw Fault(.usage, "\(path) is a directory: name it with --data")
    }
    let check: Lock<AuditCheck> = Lock(AuditCheck(file: path, wanted: wanted) { sha256($0) })
    let receive: @Sendable ([UInt8]) -> Void = { line in check.withLock { $0.receive(line: line) } }
    let failure: Handoff<String?> = Handoff()
    var gzip: ChildProgram?
    if magic == [0x1f, 0x8b] {
      let events: ChildProgram.Events = ChildProgram.Events(
        line: receive, complaint: { _ in },
        end: {
          failure.put($0 == ChildProgram.success ? nil : "gzip cannot unpack the file: \($0)")
        })
      gzip = try ChildProgram(["gzip", "-dc", "--", path], longest: AuditCheck.lineBytes, events)
    } else {
      readLines(from: descriptor, named: "audit", longest: AuditCheck.lineBytes, receive) {
        failure.put($0)
      }
    }
    if case .element(let why?) = failure.take() { check.withLock { $0.receive(failure: why) } }
    gzip?.end(milliseconds: 0)
    return check.withLock { $0 }
  }

  private static func view(_ verdict: AuditVerdict, files: Int, isAnchored: Bool) -> View {
    let head: AuditLink = verdict.head ?? .genesis
    let first: UInt64 = verdict.firstSequence ?? 0
    var notes: [Note] = []
    if first > 1 { notes.append(Note("The entries before \(first) are not in these files.")) }
    if verdict.repairs > 0 {
      notes.append(Note("Torn lines, each before an entry audit.repair: \(verdict.repairs)."))
    }
    notes.append(
      Note(
        isAnchored
          ? "The chain contains the recorded head, so the entries up to it are unchanged."
          : "Whoever can write the files can forge the chain. Store the head elsewhere, and pass it as --head later."
      ))
    let fields: [Field] = [
      Field("Chain", "intact"), Field("Files", "\(files)"),
      Field("Entries", first == 0 ? "none" : "\(first) to \(head.sequence)"),
      Field("Head", head.hash),
    ]
    let members: [JsonMember] = [
      ("intact", .bool(true)), ("files", .count(files)), ("first", .unsigned(first)),
      ("last", .unsigned(head.sequence)), ("head", .string(head.hash)),
      ("torn_lines", .count(verdict.repairs)),
    ]
    return .record(fields, .object(members), name: head.hash, notes: notes)
  }
}
