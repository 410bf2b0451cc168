internal import Base

/// Checks one file of an audit log line by line, in constant memory. `AuditVerdict` joins the files.
public struct AuditCheck: Sendable {
  /// A line of a file, counted from 1.
  public struct Place: Sendable, Equatable {
    public let file: String
    public let line: Int
  }

  public struct Problem: Sendable, Equatable {
    public let place: Place
    public let text: String
  }

  /// A reader may refuse longer lines.
  public static let lineBytes: Int = AuditLine.mostBytes

  private let file: String
  private let hash: AuditLog.Hash
  /// The hashes that were asked for, and that the file has not shown yet.
  fileprivate private(set) var unseen: Set<String>
  private var lines: Int = 0
  /// The first entry with a correct hash, by which the files are ordered.
  fileprivate private(set) var first: (entry: AuditLine, place: Place)?
  fileprivate private(set) var last: AuditLink?
  fileprivate private(set) var problem: Problem?
  /// The first of the lines since the last entry. Only an `audit.repair` may follow such lines.
  fileprivate private(set) var stray: Place?
  fileprivate private(set) var repairs: Int = 0

  /// `wanted`: hashes that the chain should contain.
  public init(file: String, wanted: Set<String> = [], hash: @escaping AuditLog.Hash) {
    self.file = file
    self.hash = hash
    unseen = wanted
  }

  public mutating func receive(line: [UInt8]) {
    lines += 1
    guard !line.isEmpty, problem == nil || first == nil else { return }
    let place: Place = Place(file: file, line: lines)
    guard let entry = AuditLine(line) else { return stray = stray ?? place }
    guard Text.hex(hash(entry.body)) == entry.link.hash else {
      let altered: Problem = Problem(
        place: place, text: "the entry was altered: its hash does not match")
      return problem = problem ?? stray.map(Problem.init(stray:)) ?? altered
    }
    if first == nil { first = (entry, place) }
    problem = problem ?? Problem(of: entry, at: place, after: last, stray: stray)
    if stray.take() != nil { repairs += 1 }
    unseen.remove(entry.link.hash)
    last = entry.link
  }

  /// Notes that the rest of the file cannot be read.
  public mutating func receive(failure: String) {
    problem = problem ?? Problem(place: Place(file: file, line: lines + 1), text: failure)
  }
}

/// The result of checking the files of one audit log, given in any order.
public struct AuditVerdict {
  /// The first problem in the order of the chain. With a problem, the other fields are incomplete.
  public private(set) var problem: AuditCheck.Problem?
  /// nil: the files have no entry.
  public private(set) var firstSequence: UInt64?
  public private(set) var head: AuditLink?
  /// The places at which an `audit.repair` excuses a torn line.
  public private(set) var repairs: Int = 0
  /// The wanted hashes that no file has.
  public private(set) var unseen: Set<String>

  public init(_ files: [AuditCheck]) {
    func order(_ file: AuditCheck) -> UInt64 { file.first?.entry.link.sequence ?? .max }
    unseen = files.reduce(files.first?.unseen ?? []) { $0.intersection($1.unseen) }
    // A file without a readable entry is the cause of the gap that the others would show.
    problem = files.first { $0.first == nil && $0.problem != nil }?.problem
    var stray: AuditCheck.Place?
    for file in files.sorted(by: { order($0) < order($1) }) where problem == nil {
      if let (entry, place) = file.first, file.problem?.place.line ?? .max > place.line {
        firstSequence = firstSequence ?? entry.link.sequence
        problem = AuditCheck.Problem(of: entry, at: place, after: head, stray: stray)
        if stray.take() != nil { repairs += 1 }
      }
      problem = problem ?? file.problem
      head = file.last ?? head
      stray = stray ?? file.stray
      repairs += file.repairs
    }
    problem = problem ?? stray.map(AuditCheck.Problem.init(stray:))
  }
}

extension AuditCheck.Problem {
  fileprivate init(stray place: AuditCheck.Place) {
    self.init(place: place, text: "the line is not an audit entry")
  }

  /// Returns nil if the entry continues the chain.
  fileprivate init?(
    of entry: AuditLine, at place: AuditCheck.Place, after last: AuditLink?,
    stray: AuditCheck.Place?
  ) {
    if let stray, !entry.isRepair {
      self.init(stray: stray)
      return
    }
    guard let last, entry.previous != last else { return nil }
    let before: UInt64 = entry.previous.sequence
    let cause: String =
      if before == last.sequence {
        "the hashes do not link, so an entry was replaced, or is from another log"
      } else if before == 0 {
        "a chain begins again, so the entry is repeated, out of order or from another log"
      } else if before < last.sequence {
        "it is repeated or out of order"
      } else if before - 1 == last.sequence {
        "entry \(before) is missing or out of order"
      } else {
        "entries \(last.sequence + 1) to \(before) are missing or out of order"
      }
    self.init(
      place: place, text: "entry \(entry.link.sequence) follows entry \(last.sequence): \(cause)")
  }
}
