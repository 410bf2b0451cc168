public import Base

/// The content of an audit entry. Holds no secret: a key is named by its id.
///
/// In a line, `actor` is one of these, and `by` has the details in brackets:
/// - `operator`: the admin socket, also of a stopped node (`uid`, `user`, `node`), or trusted loopback (`address`, `node`).
/// - `admin-token:ID` or `admin-token:ID:NAME`: an admin token (`address`, `node`).
/// - `key:ID`: an API key, or a JWT made from it (`tenant`, `address`, and `agent` if the key or a certificate names it).
/// - `guest:NAME`: an agent of a peer cluster (`address`).
/// - `caller:TENANT`: an agent that erases its own call (`agent`).
/// - `join-token:ID` or `join-token:unknown`: a machine that asks to join (`address`).
/// - `node`, `cluster` or `restore`: the node itself.
///
/// `node` is the node that the operator has connected to, which may have forwarded the request. `address` may be a proxy's. A
/// key's `address` has only the first 64 bits of IPv6, and is missing from sign-ins and from requests about another node's
/// tenant.
///
/// `values` has the settings that differ as `old` and `new`, and other facts as texts or lists. Numbers are texts, and `null`
/// means not set. Actions without values, such as grants and admin tokens, have their facts in `subject`. The outcome
/// `interrupted` means that the change may or may not have happened. A change of a queue that takes over a second first gets an
/// entry with `begun`. These actions have values:
/// - `tenant.create`, `.quota`, `.limits`, `.suspend` and `.resume`: the state, quotas, limits and retention.
/// - `key.create`, `.skills` and `.revoke`: the tenant, label, scopes, agent, channel patterns, skills and expiry.
/// - `policy.apply`: the serial, the root, and the difference as a list.
/// - `issuer.add`, `.remove` and `.keys`: the rule, the source of the issuer's keys, and the keys' digests.
/// - `federation.card`, `peer.add`, `.keys` and `.replace`: URLs, and digests of keys and CAs.
/// - `skill.export`: the callers, description and tags.
/// - `backup.download`: the directory on the machine of `cluster backup`, once the outcome is `done`.
/// - `queue.*`: the number of calls, and a single call's id. `.retry_selected` and `.purge_selected` have their filters in
///   `subject`.
/// - `roster.key` and `roster.ca`: the new state of a node's key or of the CA. Every node records these, and `node.evict` or
///   `tls.replace_ca` names the operator.
/// - `join_token.create` and `.revoke`: a new token's expiry, and the node that it replaces.
/// - `cluster.join`: the node's id, key and hosts, or the reason for a refusal (once in 30 s for each token and code).
/// - `cluster.call`: the request, and each node's weight, zone, region and state where the plan changes them.
///
/// Other refused requests, dry runs and agents' reads are not recorded. The node that an operator connects to records
/// `cluster.call`, `channel.repair`, and `channel.read` for commands such as `channel tail`.
public struct AuditEntry: Sendable, Equatable {
  /// The caller: `operator`, `admin-token:a1b2`, `key:7abc`, with the details of `AuditActor`.
  public var actor: String
  /// The command: `tenant.create`, `key.revoke`.
  public var action: String
  /// The thing it was done to: an org, a key id, a channel name.
  public var subject: String
  /// `done`, or the code of the fault.
  public var outcome: String
  /// The values that the change has set, with the old ones where it has replaced any.
  public var values: [AuditValue]

  public init(
    actor: String, action: String, subject: String, outcome: String, values: [AuditValue] = []
  ) {
    self.values = values
    self.actor = actor
    self.action = action
    self.subject = subject
    self.outcome = outcome
  }
}

/// An append-only file of JSON lines (mode 0600), one entry a line, each synced to disk before it counts as written, each holding
/// the hash of the line before. The chain continues when the file is rotated: docs/operating/access.md.
///
/// Writing happens on a thread of its own. Entries that the disk does not take wait there, in order, and are tried again every
/// second. The chain proves order and completeness to whoever keeps a recent hash elsewhere; a program that can write the file
/// can also forge all of it.
///
/// An entry is written just after its change, so a crash in between loses it, and changes go on while the disk refuses entries.
/// The file is opened for each write, so it can be renamed or deleted without a signal. `copytruncate` loses the entries
/// between its copy and its truncation. `audit.head` must not be rotated.
public final class AuditLog: Sendable {
  /// SHA-256, which this target cannot import.
  public typealias Hash = @Sendable ([UInt8]) -> [UInt8]
  /// Told on the audit thread whether the entry is on disk.
  public typealias Done = @Sendable (Bool) -> Void

  /// The entries that may wait, and their bytes. Further entries are dropped, and an entry `audit.lost` counts them.
  public static let waitingEntries: Int = 4_096
  private static let waitingBytes: Int = 32 << 20
  static let repair: String = "audit.repair"

  private struct Waiting {
    let time: Instant
    /// The line's members from `actor` to `values`.
    let members: [UInt8]
    let done: Done?

    init(_ entry: AuditEntry, done: Done? = nil) {
      time = Timestamp.now()
      members = AuditLine.members(of: entry)
      self.done = done
    }

    init(own action: String, _ subject: String) {
      self.init(AuditEntry(actor: "node", action: action, subject: subject, outcome: "done"))
    }
  }

  private struct State {
    var waiting: [Waiting] = []
    var bytes: Int = 0
    /// The first entries of `waiting`, which `failures` has counted.
    var late: Int = 0
    /// The dropped entries that no `audit.lost` has counted yet.
    var lost: Int = 0
    var stopped: Bool = false
    var failures: Int = 0
  }

  private let file: AppendedFile
  private let hash: Hash
  private let state: Lock<State> = Lock(State())
  private let wake: Signal = Signal()
  private let thread: Lock<WorkerThread?> = Lock(nil)
  /// The newest entry that this process knows of. Only the audit thread uses it after `init`.
  private let known: Lock<AuditLink> = Lock(.genesis)

  /// Opens or makes the file and takes up its chain. A torn last line is kept, ended, and named by an entry `audit.repair`.
  public init(path: String, hash: @escaping Hash) throws(Fault) {
    file = AppendedFile(path: path)
    self.hash = hash
    try file.prepare()
    let lost: Int = AuditHead.read(ofLog: path)?.unwritten ?? 0
    state.withLock { $0.lost = lost }
    if !writeWaiting() { start() }
  }

  /// Queues an entry. False when the queue is full or the log is closed: then the entry is not recorded.
  @discardableResult
  public func record(_ entry: AuditEntry, done: Done? = nil) -> Bool {
    let next: Waiting = Waiting(entry, done: done)
    let isAccepted: Bool = state.withLock { state in
      if state.stopped { return false }
      guard state.waiting.count < Self.waitingEntries, state.bytes < Self.waitingBytes else {
        state.lost += 1
        state.failures += 1
        return false
      }
      state.waiting.append(next)
      state.bytes += next.members.count
      return true
    }
    if isAccepted { start() } else { wake.raise() }
    return isAccepted
  }

  /// Records an entry that any caller of a skill can cause. A burst of them leaves half of the queue to other entries.
  public func recordUnlessBusy(_ entry: AuditEntry) {
    let isBusy: Bool = state.withLock { state in
      guard state.waiting.count >= Self.waitingEntries / 2 || state.bytes >= Self.waitingBytes / 2
      else { return false }
      state.lost += 1
      state.failures += 1
      return true
    }
    if isBusy { wake.raise() } else { record(entry) }
  }

  /// Entries that could not be written at once since the start.
  public var failures: Int { state.withLock { $0.failures } }

  /// Writes waiting entries and ends the thread.
  public func stop() {
    state.withLock { $0.stopped = true }
    wake.raise()
    thread.withLock { $0.take() }?.join()
  }

  private func start() {
    thread.withLock { thread in
      if thread == nil { thread = WorkerThread(named: "audit") { [self] in run() } }
    }
    wake.raise()
  }

  private func run() {
    var isWritten: Bool = true
    var isStopped: Bool = false
    while !isStopped {
      if isWritten { wake.wait() } else { _ = wake.wait(milliseconds: 1_000) }
      isStopped = state.withLock { $0.stopped }
      isWritten = writeWaiting()
    }
    for lost in state.withLock({ exchange(&$0.waiting, with: []) }) { lost.done?(false) }
  }

  /// Returns false if the disk has refused the entries.
  private func writeWaiting() -> Bool {
    let (batch, lost): ([Waiting], Int) = state.withLock { ($0.waiting, $0.lost) }
    let isWritten: Bool = append(batch, lost: lost)
    state.withLock { state in
      guard isWritten else {
        state.failures += batch.count - exchange(&state.late, with: batch.count)
        return
      }
      state.waiting.removeFirst(batch.count)
      state.bytes -= batch.reduce(0) { $0 + $1.members.count }
      state.lost -= lost
      state.late = 0
    }
    if isWritten { for entry in batch { entry.done?(true) } }
    return isWritten
  }

  /// The chain's end is looked up for each batch, because two processes write during a hot restart.
  private func append(_ batch: [Waiting], lost: Int) -> Bool {
    var isWritten: Bool = false
    AuditHead.update(ofLog: file.path) { head in
      // The rotated file is ahead of the head after a crash, and after version 0.3.0, which writes no head.
      let tail: AuditTail? = AuditTail(of: file.path) ?? AuditTail(of: file.path + ".1")
      for case let link? in [known.withLock { $0 }, tail?.last]
      where link.sequence > head.last.sequence {
        head.last = link
      }
      var entries: [Waiting] = batch
      if let torn = tail?.tornBytes, torn > 0 {
        entries.insert(Waiting(own: Self.repair, "\(torn) bytes"), at: 0)
      }
      if lost > 0 { entries.append(Waiting(own: "audit.lost", "\(lost) entries")) }
      var last: AuditLink = head.last
      let lines: [UInt8] = entries.flatMap {
        AuditLine.line(with: $0.members, at: $0.time, after: &last, hash: hash)
      }
      isWritten = lines.isEmpty || (try? file.append(lines, syncs: true)) != nil
      if isWritten { head.last = last }
      head.unwritten = isWritten ? 0 : lost + batch.count
      known.withLock { $0 = head.last }
    }
    return isWritten
  }
}
