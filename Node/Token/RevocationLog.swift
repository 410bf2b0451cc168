public import Base

// Notices tell every node of a cluster about tenants that others own: whose streams end, who may
// use whose channel. Each node keeps a numbered book of its notices; the others read it from where
// they stopped, every second and when asked to (`TellBook`), so that a lost message is made up for by
// the next reading.

/// Something a tenant's owner says to all nodes until it takes it back.
public enum RevocationEntry: Hashable, Sendable {
  /// A key was revoked or has expired: no stream may live by it. `guest` names the guest that is revoked with it, as a backup
  /// may lack the key.
  case keyEnded(TenantID, RecordID, guest: String = "")
  /// A tenant is not active, or its name was deleted and made again: what was granted to it before `created`
  /// (wall clock) was granted to another.
  case tenant(TenantID, TenantState, created: Instant)
  /// A tenant may use a channel of another org.
  case granted(ChannelID, TenantID, org: String)
  /// A tenant has used up its day: its streams are slowed.
  case slow(TenantID)

  /// The bounds of names. A reader refuses a whole page for a longer one, so they cover `tenant/agent@cluster`.
  static let tenantBytes = Limits.channelNameBytes
  static let guestBytes = tenantBytes + Limits.identityBytes

  /// The subject of a notice: a later notice with the same subject replaces it.
  public enum Subject: Hashable, Sendable {
    case key(RecordID, TenantID)
    case tenant(TenantID)
    case grant(ChannelID, TenantID)
    case slow(TenantID)
  }

  public var subject: Subject {
    switch self {
    case .keyEnded(let tenant, let key, _): .key(key, tenant)
    case .tenant(let tenant, _, _): .tenant(tenant)
    case .granted(let channel, let tenant, _): .grant(channel, tenant)
    case .slow(let tenant): .slow(tenant)
    }
  }
}

/// A line of a book: a notice that stands from now on, or no longer does.
public struct RevocationLine: Hashable, Sendable {
  public var revocation: RevocationEntry
  public var stands: Bool
  public init(_ revocation: RevocationEntry, stands: Bool) {
    self.revocation = revocation
    self.stands = stands
  }

  /// Whether somebody has withdrawn a grant or resumed a tenant. A node that merely stops listing a notice, as when its slot
  /// has another owner, repeats that notice unchanged.
  public var isReversal: Bool {
    switch revocation {
    case .granted(_, _, ""), .tenant(_, .active, _): !stands
    default: false
    }
  }
}

/// Part of a book.
public struct RevocationPage: Hashable, Sendable {
  /// The book epoch: names one run of the book, from its first line on; a process that starts
  /// begins another.
  public var epoch: UInt64
  /// The lines follow this number; 0: the book epoch begins here.
  public var from: UInt64
  /// The number up to which the reader has read with these lines.
  public var to: UInt64
  public var lines: [RevocationLine]
  /// There is more to read at once.
  public var more: Bool
  public init(epoch: UInt64, from: UInt64, to: UInt64, lines: [RevocationLine], more: Bool) {
    self.epoch = epoch
    self.from = from
    self.to = to
    self.lines = lines
    self.more = more
  }

  /// Whether the page keeps its bounds. A page that moves no reader on would be asked for without end.
  public var isWellFormed: Bool {
    (more ? to > from : to >= from) && lines.count <= RevocationLog.pageLines
      && lines.allSatisfy { line in
        switch line.revocation {
        case .granted(_, _, let org): org.utf8.count <= RevocationEntry.tenantBytes
        case .keyEnded(_, _, let guest): guest.utf8.count <= RevocationEntry.guestBytes
        case .tenant, .slow: true
        }
      }
  }
}

/// The notices of one node. Only the last line on a subject is kept.
public struct RevocationLog: Sendable {
  /// Lines of one page.
  public static let pageLines = 4_096

  public private(set) var epoch: UInt64
  public private(set) var last: UInt64 = 0
  /// In the order of their numbers, with the places of lines that were replaced empty.
  private var lines: [(number: UInt64, line: RevocationLine)?] = []
  private var places: [RevocationEntry.Subject: Int] = [:]
  private var fallen = 0
  private var empty = 0

  /// `epoch`: random.
  public init(epoch: UInt64) { self.epoch = epoch }

  /// The number of lines that stand.
  public var count: Int { places.count - fallen }

  public func stands(_ subject: RevocationEntry.Subject) -> Bool {
    places[subject].map { lines[$0]!.line.stands } ?? false
  }

  func standingEntry(on subject: RevocationEntry.Subject) -> RevocationEntry? {
    guard let place = places[subject], let line = lines[place]?.line, line.stands else {
      return nil
    }
    return line.revocation
  }

  /// Writes a notice into the book, or takes it back. False: the book says so already.
  @discardableResult public mutating func say(_ revocation: RevocationEntry, stands: Bool = true)
    -> Bool
  {
    let subject = revocation.subject
    if let place = places[subject], let old = lines[place] {
      if old.line.stands == stands && (!stands || old.line.revocation == revocation) {
        return false
      }
      if !old.line.stands { fallen -= 1 }
      lines[place] = nil
      empty += 1
    } else if !stands {
      return false
    }
    last += 1
    places[subject] = lines.count
    lines.append((last, RevocationLine(revocation, stands: stands)))
    if !stands { fallen += 1 }
    if empty > 1_024, empty * 2 > lines.count { tidy() }
    // Withdrawn notices stay as lines for those who read on; when they are most of the book, all
    // read it anew.
    if fallen > 1_024, fallen * 2 > places.count { beginAnew() }
    return true
  }

  /// Replaces the book's notices by exactly these.
  public mutating func replace(_ revocationEntries: [RevocationEntry]) {
    let wanted = Set(revocationEntries.map(\.subject))
    for entry in lines {
      guard let line = entry?.line, line.stands, !wanted.contains(line.revocation.subject) else {
        continue
      }
      say(line.revocation, stands: false)
    }
    for revocation in revocationEntries { say(revocation) }
  }

  private mutating func tidy() {
    lines = lines.filter { $0 != nil }
    empty = 0
    for place in lines.indices { places[lines[place]!.line.revocation.subject] = place }
  }

  private mutating func beginAnew() {
    lines = lines.filter { $0?.line.stands ?? false }
    empty = 0
    fallen = 0
    places = [:]
    for place in lines.indices { places[lines[place]!.line.revocation.subject] = place }
    epoch &+= 1
  }

  /// The lines that a reader has not seen which stopped at `number` of book epoch `epoch`.
  public func page(epoch: UInt64, after number: UInt64) -> RevocationPage {
    let from = epoch == self.epoch && number <= last ? number : 0
    var place = firstPlace(after: from)
    var page = RevocationPage(epoch: self.epoch, from: from, to: last, lines: [], more: false)
    while place < lines.count {
      if let (number, line) = lines[place] {
        if page.lines.count == RevocationLog.pageLines {
          page.more = true
          return page
        }
        page.lines.append(line)
        if page.lines.count == RevocationLog.pageLines { page.to = number }
      }
      place += 1
    }
    page.to = last
    return page
  }

  /// The first place whose number, or that of the next filled one, is over `number`.
  private func firstPlace(after number: UInt64) -> Int {
    if number == 0 { return 0 }
    var low = 0
    var high = lines.count
    while low < high {
      let middle = (low + high) / 2
      var filled = middle
      while filled < high, lines[filled] == nil { filled += 1 }
      if filled < high, let line = lines[filled], line.number <= number {
        low = filled + 1
      } else {
        high = middle
      }
    }
    return low
  }
}

/// Another node's book as it was read.
struct RemoteRevocationLog: Sendable {
  var epoch: UInt64 = 0
  var last: UInt64 = 0
  var known: [RevocationEntry.Subject: RevocationEntry] = [:]
  /// The subjects read so far in a new book epoch that is not read to its end; nil: no lines are
  /// left over from the one before.
  var seen: Set<RevocationEntry.Subject>?
  /// Read to the end at least once.
  var isWhole = false

  /// Takes in a page and returns the changes against what was known; nil when the page does not
  /// follow on the last line read.
  mutating func receive(_ page: RevocationPage) -> [RevocationLine]? {
    if page.epoch != epoch || (page.from == 0 && last != 0) {
      guard page.from == 0 else { return nil }
      epoch = page.epoch
      last = 0
      seen = []
    }
    guard page.from == last, page.to >= page.from else { return nil }
    var changes: [RevocationLine] = []
    for line in page.lines {
      let subject = line.revocation.subject
      if line.stands {
        seen?.insert(subject)
        if known.updateValue(line.revocation, forKey: subject) != line.revocation {
          changes.append(line)
        }
      } else if let old = known.removeValue(forKey: subject) {
        seen?.remove(subject)
        changes.append(RevocationLine(old, stands: false))
      }
    }
    last = page.to
    guard !page.more else { return changes }
    isWhole = true
    if let seen {
      for (subject, revocation) in known where !seen.contains(subject) {
        known[subject] = nil
        changes.append(RevocationLine(revocation, stands: false))
      }
      self.seen = nil
    }
    return changes
  }
}

/// A node's own book, and the other nodes' books as it has read them.
public struct RevocationLogs: Sendable {
  public var own: RevocationLog
  private var readings: [NodeID: RemoteRevocationLog] = [:]
  private var everWhole: Set<NodeID> = []
  /// The nodes whose books yield to all others until they answer again.
  private var superseded: Set<NodeID> = []
  /// The grants that one node has withdrawn while another still gave them.
  public private(set) var contested: Set<RevocationEntry.Subject> = []

  /// `epoch`: random.
  public init(epoch: UInt64) { own = RevocationLog(epoch: epoch) }

  /// The place where the reading of a node's book stopped.
  public func place(_ node: NodeID) -> (epoch: UInt64, last: UInt64) {
    readings[node].map { ($0.epoch, $0.last) } ?? (0, 0)
  }

  /// True once its book was read to the end.
  public func isWhole(_ node: NodeID) -> Bool { readings[node]?.isWhole ?? false }

  /// Whether the node's log was read to the end in this run. A failover drops the log, but the history keeps its revocations.
  public func wasWhole(_ node: NodeID) -> Bool { everWhole.contains(node) }

  /// Takes in a page; the changes are for the host to carry out, in order. A notice that one node
  /// takes back and another still gives stands. nil: the page does not fit, ask again from `place`.
  public mutating func receive(_ page: RevocationPage, from node: NodeID) -> [RevocationLine]? {
    superseded.remove(node)
    // A book that is read from its beginning may have withdrawals that are older than another book's grants.
    let isNews = isWhole(node) && place(node) == (page.epoch, page.from)
    guard var changes = readings[node, default: RemoteRevocationLog()].receive(page) else {
      readings[node] = nil
      return nil
    }
    if isWhole(node) { everWhole.insert(node) }
    for line in page.lines where line.stands || isNews { changes += overrule(by: line) }
    return changes.filter { $0.stands || !stands($0.revocation.subject) }
  }

  /// Writes a notice into this node's book. False: the book says so already.
  public mutating func say(_ revocation: RevocationEntry, stands: Bool = true) -> Bool {
    defer { _ = overrule(by: RevocationLine(revocation, stands: stands)) }
    return own.say(revocation, stands: stands)
  }

  /// Forgets the book of a node that has left the cluster. Other nodes own its tenants now, and say
  /// what stands.
  public mutating func forget(_ node: NodeID) -> [RevocationLine] {
    guard let gone = readings.removeValue(forKey: node) else { return [] }
    return gone.known.values.filter { !stands($0.subject) }.map {
      RevocationLine($0, stands: false)
    }
  }

  /// Lets the other books decide each notice that they give or withdraw, now or later, as a silent node has lost some of its
  /// slots to them. Returns the notices that no longer stand.
  public mutating func supersede(_ node: NodeID) -> [RevocationLine] {
    guard var reading = readings.removeValue(forKey: node) else { return [] }
    let alone = reading.known.filter { !stands($0.key) }
    reading.known = alone.filter { contested.remove($0.key) == nil }
    readings[node] = reading
    superseded.insert(node)
    return alone.filter { reading.known[$0.key] == nil }.map {
      RevocationLine($0.value, stands: false)
    }
  }

  /// Drops a contested grant from the logs of silent nodes. Returns it if it no longer stands.
  public mutating func drop(_ grant: RevocationEntry.Subject, from nodes: [NodeID])
    -> [RevocationLine]
  {
    let dropped: [RevocationEntry] = nodes.compactMap {
      readings[$0]?.known.removeValue(forKey: grant)
    }
    guard let entry = dropped.first, !stands(grant) else { return [] }
    contested.remove(grant)
    return [RevocationLine(entry, stands: false)]
  }

  /// Applies a new line to the other books. Returns the grants that it takes from the superseded ones.
  private mutating func overrule(by line: RevocationLine) -> [RevocationLine] {
    let subject = line.revocation.subject
    var isWithdrawal = false
    if case .grant = subject { isWithdrawal = line.isReversal }
    var dropped: [RevocationEntry] = []
    if line.stands || isWithdrawal {
      dropped = superseded.compactMap { readings[$0]?.known.removeValue(forKey: subject) }
    }
    if line.stands || !stands(subject) {
      contested.remove(subject)
    } else if isWithdrawal {
      contested.insert(subject)
    }
    return line.stands ? [] : dropped.map { RevocationLine($0, stands: false) }
  }

  /// Nodes whose books were begun.
  public var nodes: [NodeID] { readings.keys.sorted() }

  /// The entries that stand in the other nodes' logs.
  public var remoteEntries: [RevocationEntry] { readings.values.flatMap(\.known.values) }

  /// The entries that stand in the logs of silent nodes that have lost some of their slots.
  public var supersededEntries: [RevocationEntry] {
    superseded.sorted().compactMap { readings[$0] }.flatMap(\.known.values)
  }

  /// Whether any log says that the key is revoked, that its tenant is not active, or that a later tenant has the name.
  /// `tenantCreated` is zero for the first tenant of a name.
  func isRevoked(_ key: RecordAddress, tenantCreated: Instant) -> Bool {
    if stands(.key(key.record, key.tenant)) { return true }
    let subject = RevocationEntry.Subject.tenant(key.tenant)
    let entries = [own.standingEntry(on: subject)] + readings.values.map { $0.known[subject] }
    return entries.contains { entry in
      guard case .tenant(_, let state, let created)? = entry else { return false }
      return created > tenantCreated || created == tenantCreated && state != .active
    }
  }

  /// True when any node's book has a notice on the subject that stands.
  public func stands(_ subject: RevocationEntry.Subject) -> Bool {
    own.stands(subject) || readings.values.contains { $0.known[subject] != nil }
  }
}
