import BaseCrypto
package import ClusterMessages
import Etcd
package import Metadata
package import NodeCore

/// The state that a cluster has agreed on: the map, the staged change, earlier layouts and the nodes. Changes are made one after
/// the other, on a copy that is written by compare-and-swap. Belongs to the cluster's loop.
///
/// The embedded store has one keeper, on its host. etcd is shared by the keepers of all nodes: each watches it, and runs a
/// change again when another node's change came first.
///
/// One transaction compares and writes `ring/head`, so at most one of its hedged attempts succeeds. A change that is refused or
/// writes nothing is confirmed by a linearizable read, so no answer rests on a stale copy. No change waits for the
/// coordinator's lease.
package final class RingKeeper: MetadataClient, @unchecked Sendable {
  package struct Draft {
    package var ledger = RingLedger()
    var intent: RingIntent = RingIntent()
    /// Without their loads.
    package var relays: [NodeID: ClusterRelay] = [:]
    /// Drawn when the cluster was bootstrapped; 0: before there was such a number.
    var founding: UInt64 = 0
    /// Added to `directory`: the other nodes' number when the metadata was made anew.
    var base: UInt64 = 0
    /// The etcd that holds the metadata. A store that names another etcd than itself takes no more changes.
    var etcd: ClusterEtcd?
    /// A third node has joined: the metadata moves to etcd as soon as it can.
    var needsEtcd = false
  }
  package typealias Work = (inout Draft) throws(Fault) -> Void
  package typealias Done = (Result<Draft, Fault>) -> Void

  private final class Change {
    let work: Work
    let done: Done
    var deadline = TimerID.none
    init(_ work: @escaping Work, _ done: @escaping Done) {
      self.work = work
      self.done = done
    }
  }

  static let silence = Fault(
    .unavailable,
    "etcd, which holds the metadata, does not answer: the ring cannot be changed",
    reason: .etcdSilent
  )
  /// The time that the watch gets to deliver another node's change before all rows are read again.
  private static let watchGrace = Interval.milliseconds(20)

  private let loop: EventLoop
  private let own: NodeID
  private var store: any MetadataStore
  /// The id of the etcd behind `store`; nil: the embedded store.
  private var etcd: UInt64?
  var isShared: Bool { etcd != nil }
  package private(set) var now: Draft
  private var rows: [[UInt8]: RingRows.Row] = [:]
  /// The store's revision of the last change in `rows`; 0: etcd has not been read yet.
  private(set) var head: UInt64 = 0
  /// Revision of the metadata at which `relays` changed last.
  private var changed: UInt64 = 0
  /// Rises with every change of `relays`, also over a loss or a move of the metadata.
  var directory: UInt64 { changed + now.base }
  /// Called when `now` has changed.
  var onChange: (() -> Void)?
  /// Called after a change made here, with the state before it.
  var onWritten: ((Draft) -> Void)?
  /// Returns the reason why this node may change nothing now.
  var refusal: () -> Fault? = { nil }
  /// The value of `cluster.private_slots`, which every ledger gets that is read.
  var allowsPrivateSlots: Bool = true {
    didSet { now.ledger.allowsPrivateSlots = allowsPrivateSlots }
  }
  private var queue: [Change] = []
  private var current: Change?
  private var isAdvancing = false
  private var isHeld = false
  private var waiting: [UInt64: (MetadataAnswer) -> Void] = [:]
  private var watch: UInt64?
  var isWatching: Bool { watch != nil }
  private var lastToken: UInt64 = 0

  /// `known` stands for the state until the store has been read.
  init(store: any MetadataStore, loop: EventLoop, own: NodeID, known: Draft = Draft()) {
    self.store = store
    self.loop = loop
    self.own = own
    now = known
  }

  /// Goes on with this etcd. A change in flight fails; queued changes go to the new store.
  func use(_ next: any MetadataStore, id: UInt64) {
    let abandoned = waiting
    for token in abandoned.keys { store.cancel(token: token) }
    stopWatching()
    store = next
    etcd = id
    waiting = [:]
    rows = [:]
    head = 0
    for done in abandoned.values { done(.failed(.unavailable)) }
  }

  // MARK: reading

  /// Reads all rows. etcd returns them in one answer, so they are of one revision.
  func load(_ done: @escaping (Fault?) -> Void) {
    var found: [MetadataEntry] = []
    let known = now.ledger.current.revision
    func next(from key: [UInt8]) {
      ask(.get(MetadataRange(from: key, to: RingRows.all.to), limit: 0)) { [self] answer in
        guard case .got(let entries, let more, let revision) = answer else {
          return done(fault(answer))
        }
        found += entries
        if more, let last = entries.last { return next(from: last.key + [0]) }
        done(take(found, at: revision, notBefore: known))
      }
    }
    next(from: RingRows.all.from)
  }

  private func take(_ entries: [MetadataEntry], at revision: UInt64, notBefore known: UInt64)
    -> Fault?
  {
    var read: [[UInt8]: RingRows.Row] = [:]
    for entry in entries where RingRows.isOurs(entry.key) {
      // Unchanged rows keep their decoded maps.
      read[entry.key] =
        rows[entry.key]?.modified == entry.modified ? rows[entry.key] : RingRows.Row(entry)
    }
    let draft: Draft
    do throws(Fault) {
      draft = try RingRows.draft(&read, slotBits: now.ledger.current.slotBits)
    } catch {
      return error
    }
    let last = entries.first { $0.key == RingRows.head }?.modified ?? 0
    if isShared {
      guard last > 0, draft.ledger.current.revision >= known else { return Self.rollback }
      startWatching(after: revision)
      if last <= head { return nil }
    }
    install(draft, read, at: last)
    return nil
  }

  private static let rollback = Fault(
    .unavailable, "etcd has lost the cluster's metadata, or its latest changes")

  private func install(_ draft: Draft, _ next: [[UInt8]: RingRows.Row], at revision: UInt64) {
    let relays = next.filter { $0.key.starts(with: RingRows.relay) }
    let newest = relays.values.map(\.modified).max() ?? 0
    let isOneGone = rows.keys.contains { $0.starts(with: RingRows.relay) && relays[$0] == nil }
    changed = isShared ? newest : isOneGone ? revision : max(changed, newest)
    now = draft
    now.ledger.allowsPrivateSlots = allowsPrivateSlots
    rows = next
    head = revision
    onChange?()
  }

  /// Brings `now` up to date with every change that any node had finished before this call.
  package func refresh(_ done: @escaping (Fault?) -> Void) {
    guard isShared else { return done(nil) }
    let before = head
    ask(.get(.key(RingRows.head), limit: 1)) { [self] answer in
      guard case .got(let entries, _, let revision) = answer else { return done(fault(answer)) }
      guard let last = entries.first?.modified, last >= before else { return done(Self.rollback) }
      if last > head { return catchUp(to: last, done) }
      if watch == nil { startWatching(after: revision) }
      done(nil)
    }
  }

  private func catchUp(to revision: UInt64, _ done: @escaping (Fault?) -> Void) {
    if watch == nil { return load(done) }
    loop.schedule(after: Self.watchGrace) { [self] in
      if head >= revision { done(nil) } else { load(done) }
    }
  }

  private func startWatching(after revision: UInt64) {
    stopWatching()
    lastToken += 1
    watch = lastToken
    store.begin(.watch(RingRows.all, from: revision + 1), token: lastToken)
  }

  private func stopWatching() {
    if let watch { store.cancel(token: watch) }
    watch = nil
  }

  /// Applies a watch's changes. A watch that has ended is started again by the next `refresh`.
  private func receiveWatched(_ answer: MetadataAnswer) {
    guard case .changed(let changes, _) = answer else { return stopWatching() }
    var next = rows
    var last = head
    for change in changes {
      switch change {
      case .put(let entry) where entry.modified > head:
        if entry.key == RingRows.head { last = entry.modified }
        if RingRows.isOurs(entry.key) { next[entry.key] = RingRows.Row(entry) }
      case .deleted(let key, let revision) where revision > head: next[key] = nil
      default: break
      }
    }
    if last == head { return }
    guard let draft = try? RingRows.draft(&next, slotBits: now.ledger.current.slotBits) else {
      return stopWatching()
    }
    install(draft, next, at: last)
  }

  // MARK: changing

  /// Makes a change after the earlier ones. A fault that `work` throws is the answer, and nothing has changed.
  ///
  /// With etcd, `work` may run several times and `done` comes within `Limits.etcdRequestMilliseconds`. After `unavailable` the
  /// change may still take effect, but only before any other change.
  package func change(_ work: @escaping Work, _ done: @escaping Done) {
    if queue.count >= Limits.metadataQueue {
      return done(.failure(Fault(.unavailable, "too many changes of the ring wait")))
    }
    enqueue(Change(work, done), at: queue.count)
  }

  /// Holds back later changes once the earlier ones are done. On success the caller must `release`.
  func hold(_ done: @escaping Done) {
    change({ _ in }) { [self] result in
      if case .success = result { isHeld = true }
      done(result)
    }
  }

  /// Ends a hold, with this change first.
  func release(_ work: @escaping Work, _ done: @escaping Done) {
    isHeld = false
    enqueue(Change(work, done), at: 0)
  }

  private func enqueue(_ change: Change, at place: Int) {
    queue.insert(change, at: place)
    let timeout: Interval = loop.stretch(.milliseconds(Limits.etcdRequestMilliseconds))
    change.deadline = loop.schedule(after: timeout) { [self] in
      guard isShared else { return }
      if current === change { return finish(change, .failure(Self.silence)) }
      queue.removeAll { $0 === change }
      change.done(.failure(Self.silence))
    }
    advance()
  }

  private func advance() {
    if isAdvancing { return }
    isAdvancing = true
    defer { isAdvancing = false }
    while current == nil, !isHeld, !queue.isEmpty {
      let change = queue.removeFirst()
      current = change
      attempt(change)
    }
  }

  private func finish(_ change: Change, _ result: Result<Draft, Fault>) {
    guard current === change else { return }
    loop.cancel(change.deadline)
    change.done(result)
    current = nil
    advance()
  }

  /// Runs the change on `now`, unless the read before it has failed.
  private func attempt(_ change: Change, unless fault: Fault? = nil) {
    guard current === change else { return }
    if let fault = fault ?? refusal() { return finish(change, .failure(fault)) }
    if isShared, head == 0 { return refresh { [self] in attempt(change, unless: $0) } }
    guard now.etcd?.id == etcd else {
      return finish(change, .failure(Fault(.unavailable, "the metadata has moved: try again")))
    }
    var draft = now
    do throws(Fault) {
      // Version 0.4.0 stores no intent, and the first change after it may remove a node.
      draft.raiseIntent()
      try change.work(&draft)
      draft.raiseIntent()
      draft.renewMoves(toDisksLostSince: now)
      draft.ledger.lowestVersion = draft.relays.lowestVersion
      draft.ledger.followVersions(since: now.ledger.current)
      write(draft, change)
    } catch {
      confirm(change, .failure(error))
    }
  }

  /// Ends a change that writes nothing, once the state that it saw is known to be the latest.
  private func confirm(_ change: Change, _ result: Result<Draft, Fault>) {
    let seen = head
    refresh { [self] fault in
      if fault == nil, head == seen { return finish(change, result) }
      attempt(change, unless: fault)
    }
  }

  private func write(_ draft: Draft, _ change: Change) {
    let wanted = RingRows.values(draft, stored: rows)
    var transaction = MetadataTransaction(success: [])
    for (key, value) in wanted where rows[key]?.value != value {
      transaction.success.append(.put(key: key, value: value, lease: 0))
    }
    for key in rows.keys where wanted[key] == nil { transaction.success.append(.delete(.key(key))) }
    if transaction.success.isEmpty { return confirm(change, .success(draft)) }
    let nonce = bigEndianBytes(Random.uint64())
    transaction.compares = [MetadataCompare(RingRows.head, .equal, .modified(head))]
    transaction.success += [
      .put(key: RingRows.head, value: [], lease: 0),
      .put(key: RingRows.receipt(own), value: nonce, lease: 0),
    ]
    transaction.failure = [.get(.key(RingRows.receipt(own)), limit: 1)]
    let before = now
    ask(.transact(transaction)) { [self] answer in
      guard case .transacted(let succeeded, let results, var revision) = answer else {
        return finish(change, .failure(fault(answer)))
      }
      if !succeeded {
        // The receipt tells an earlier attempt of this very transaction from another node's change.
        guard case .got(let found, _) = results.first, let receipt = found.first,
          receipt.value == nonce
        else { return refresh { [self] in attempt(change, unless: $0) } }
        revision = receipt.modified
      }
      if revision > head { install(draft, rows(wanted, writtenAt: revision), at: revision) }
      onWritten?(before)
      finish(change, .success(draft))
    }
  }

  private func rows(_ values: [[UInt8]: [UInt8]], writtenAt revision: UInt64)
    -> [[UInt8]: RingRows.Row]
  {
    var next = rows.filter { values[$0.key] == $0.value.value }
    for (key, value) in values where next[key] == nil {
      next[key] = RingRows.Row(value: value, modified: revision)
    }
    return next
  }

  // MARK: the store

  private func fault(_ answer: MetadataAnswer) -> Fault {
    guard case .failed(let fault) = answer else { return Fault(.internal) }
    if isShared, fault == .unavailable { return Self.silence }
    return Fault(.unavailable, "the cluster's metadata: \(fault)")
  }

  private func ask(_ request: MetadataRequest, _ done: @escaping (MetadataAnswer) -> Void) {
    lastToken += 1
    waiting[lastToken] = done
    store.begin(request, token: lastToken)
  }

  package func receive(_ answer: MetadataAnswer, token: UInt64) {
    if token == watch { return receiveWatched(answer) }
    waiting.removeValue(forKey: token)?(answer)
  }
}

extension RingKeeper.Draft {
  fileprivate mutating func raiseIntent() { intent = intent.raised(by: ledger.current.nodes) }

  /// Begins all moves anew whose target has lost its disk, or gone back to a backup: a source may have sealed a copy on the
  /// former disk, and must not hand its slot to the present one. The metadata hears of a backup about a second after its start.
  /// A hand-over that ends before then makes the node an owner on a backup, which holds an election.
  mutating func renewMoves(toDisksLostSince before: Self) {
    let lost = relays.filter { $0.value.losses > before.relays[$0.key]?.losses ?? .max }
    if lost.isEmpty { return }
    var map = ledger.current
    for slot in map.movingSlots {
      guard let move = map.move(of: slot), lost[move.target.owner] != nil else { continue }
      map = (try? map.retrying(slot, attempt: move.attempt)) ?? map
    }
    ledger.receive(map)
  }
}

extension Fault {
  init(_ error: RingError) {
    switch error {
    case .conflict(let current):
      self.init(
        .conflict, "the ring is at version \(current) now; look at the plan again, then apply that")
    case .noNode: self.init(.badRequest, "no node would take slots")
    case .badNodes(let text): self.init(.badRequest, text)
    case .nothingStaged: self.init(.conflict, "nothing is staged")
    case .wouldLose(let slots):
      self.init(
        .notConfirmed,
        "the archive of \(slots) slots is only on nodes that are gone: say --allow-loss")
    case .wouldLosePool(let slots):
      let numbers = slots.map { "\($0)" }.joined(separator: ", ")
      self.init(
        .notConfirmed,
        "no reachable node has slots \(numbers) of a region's pool. A pool holds only lanes, whose dead letters "
          + "would be lost: say --allow-loss")
    case .wouldLeave(let region):
      self.init(
        .conflict,
        "slots of tenants that are bound to \(region) would have no node there: first add one, or unbind "
          + "these tenants (posthouse tenant region NAME --unbind)")
    case .unknownVersion: self.init(.notFound, "no such version of the ring is remembered")
    case .noSuchMove: self.init(.conflict, "the map asks for no such move")
    }
  }
}

/// Runs what throws `RingError` where a `Fault` is thrown.
@discardableResult
func asFault<T>(_ work: () throws(RingError) -> T) throws(Fault) -> T {
  do throws(RingError) {
    return try work()
  } catch {
    throw Fault(error)
  }
}
