import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import SlotStore
import Token

/// A node whose data comes from a backup asks the others before it serves, and before it opens its
/// revocation log: the others would take a notice that is missing there for one that was taken
/// back.
package final class RevocationRecovery: AccountsPart, @unchecked Sendable {
  /// On a node that was restored from a backup: the nodes that were not
  /// asked yet what ended since, and get no word of the tenants here before.
  private(set) var unheard: Set<NodeID> = []
  private var askingRevoked: Set<NodeID> = []
  /// How often a node could not be asked.
  private var missed: [NodeID: Int] = [:]
  /// Somebody answered; somebody knew all that ended.
  private var hasHeardAny = false
  private var hasHeardAll = false
  /// The node serves nothing until somebody answers.
  private(set) var isWithheld = false
  /// The other nodes' answers may lack revocations, or restored accounts have come after they were applied.
  private var mayLackRevocations = false
  private var revocationsUnderWay = 0
  private var highestHeard: UInt64 = 0
  private var whenAsked: (() -> Void)?
  /// The highest base (`SlotLoss`) that each node has heard from this one.
  private var spreadBases: [NodeID: UInt64] = [:]

  /// The most that clocks of nodes may differ.
  private static let allowanceNanoseconds: Int64 = 86_400_000_000_000

  /// The time that a start waits for the others; a later answer is still used.
  private static let startTimeout = Interval.seconds(8)

  private var isRestored: Bool { node.restoration.value?.revocations == .unasked }

  /// The nodes that may know more.
  private var witnesses: [NodeID] {
    map.nodes.filter { $0.id != host.own && $0.state != .gone }.map(\.id)
  }

  /// Whether a slot of this node has one follower, which acknowledgements do not wait for.
  private var ownsPairedSlot: Bool {
    (0..<map.slotCount).contains {
      map.owner(of: UInt16($0)) == host.own && map.followerSlice(of: UInt16($0)).count == 1
    }
  }

  /// Has `posthouse check` ask for the revocations to be repeated, whatever the other nodes answer.
  func doubtRevocations() {
    mayLackRevocations = true
    if node.restoration.value?.revocations == .known { node.receiveRevocations(.missing) }
  }

  /// Holds back what other nodes ask of slots and tenants here, until one of them has answered.
  /// Before this node listens to them.
  package func withholdUntilAsked() {
    guard isRestored else { return }
    isWithheld = true
    host.gate.withhold(why: "this node is put back from a backup")
  }

  /// Waits until the others were asked what they know since the backup, if there was one. This node has a map. Not on a loop.
  /// When nobody answers the node comes up all the same, and serves no channel until somebody does: its own may be theirs.
  package func recover(_ goOn: () -> Bool) {
    guard isRestored, let taken = node.restoration.value?.taken else { return }
    let isDone = Guarded(false)
    loop.post { [self] in
      unheard = Set(witnesses)
      whenAsked = { isDone.value = true }
      for peer in unheard { askRevoked(peer, since: taken) }
      finishAsking()
    }
    waitUntil(Self.startTimeout) { isDone.value || !goOn() }
    _ = loop.call { [self] in
      whenAsked = nil
      node.receiveRevocations(hasHeardAll && !mayLackRevocations ? .known : .missing)
      serveAgain()
      if !isWithheld { return }
      let text = "put back from a backup: no other node says yet which slots are this one's"
      node.readiness.setRestored(text)
      node.log.warn("channels wait for the other nodes after the restore", ["why": .of(text)])
    }
    // Everything posted for the gate is done before an agent is accepted.
    _ = host.loop.call {}
    _ = loop.call {}
  }

  /// Somebody was heard, or there is nobody else.
  private func serveAgain() {
    guard isWithheld, hasHeardAny || witnesses.isEmpty else { return }
    isWithheld = false
    // Another restore of the same backup, or a loss elsewhere, may have used the numbers that this node would begin with.
    let taken = node.highestBase.value <= highestHeard ? highestHeard : nil
    host.loop.post { [host] in host.proof.serveRestored(above: taken) }
  }

  /// Asks the nodes again that could not be reached.
  func askUnheard() {
    guard whenAsked == nil, !unheard.isEmpty, let taken = node.restoration.value?.taken else {
      return
    }
    unheard.formIntersection(witnesses)
    for peer in unheard { askRevoked(peer, since: taken) }
    serveAgain()
  }

  /// Asks a node for the newest map, and then for what ended.
  private func askRevoked(_ peer: NodeID, since: Instant) {
    guard askingRevoked.insert(peer).inserted else { return }
    host.maps.catchUp(peer) { [self] result in
      loop.post { [self] in
        switch result {
        case .success: askRevoked(peer, since: since, after: [])
        case .failure(let fault): receiveMissed(peer, since, fault)
        }
      }
    }
  }

  private func askRevoked(_ peer: NodeID, since: Instant, after: [UInt8]) {
    // The question names no base yet: other nodes hear this node's base once it is found to be
    // nobody's.
    let early = Instant(nanoseconds: since.nanoseconds - Self.allowanceNanoseconds)
    let question = RevokedQuestion(since: early, highest: 0, after: after)
    host.calls.call(peer, .ended, question.encoded, timeout: .seconds(2), on: loop) {
      [self] result in
      switch result {
      case .success(let bytes):
        guard let answer = try? RevokedAnswer(decoding: bytes) else {
          node.log.error(
            "cannot read a node's revocations since the backup", ["from": .of("\(peer)")])
          return heard(peer)
        }
        take(answer)
        if after.isEmpty { highestHeard = max(highestHeard, answer.highest) }
        if let next = answer.next { return askRevoked(peer, since: since, after: next) }
        if answer.lacksSince == nil { hasHeardAll = true }
        // Notices are read after a revocation is acknowledged, so only a surviving quorum is sure to have the last ones.
        if answer.lacksSince != nil || ownsPairedSlot { doubtRevocations() }
        heard(peer)
      case .failure(let fault): receiveMissed(peer, since, fault)
      }
    }
  }

  private func receiveMissed(_ peer: NodeID, _ since: Instant, _ fault: Fault) {
    // A node of an older version remembers no endings.
    if fault.code == .unimplemented { return heard(peer) }
    askingRevoked.remove(peer)
    missed[peer, default: 0] += 1
    if whenAsked == nil { return }
    finishAsking()
    loop.schedule(after: .milliseconds(200)) { [self] in
      if unheard.contains(peer) { askRevoked(peer, since: since) }
    }
  }

  private func heard(_ peer: NodeID) {
    askingRevoked.remove(peer)
    unheard.remove(peer)
    hasHeardAny = true
    finishAsking()
    if whenAsked != nil { return }
    if hasHeardAll, !mayLackRevocations { node.receiveRevocations(.known) }
    serveAgain()
  }

  /// Lets the start go on: a node that was asked in vain five times does not hold it up.
  private func finishAsking() {
    if revocationsUnderWay == 0, unheard.allSatisfy({ missed[$0] ?? 0 >= 5 }) { whenAsked?() }
  }

  private func take(_ answer: RevokedAnswer) {
    if let keys = SigningKeys(decoding: answer.signingKeys),
      keys.edition > node.signing.value.edition
    {
      tokens.signing.adopt(keys)
    }
    let actions = authority.endings(answer.lines)
    if actions.isEmpty { return }
    node.log.warn("reapplying revocations since the backup", ["count": .of(actions.count)])
    for action in actions {
      revocationsUnderWay += 1
      authority.submitHere(TokenRequest(.admin(actor: Authority.restorer), action)) {
        [self] result in
        revocationsUnderWay -= 1
        if case .failure(let fault) = result, fault.code != .notFound {
          node.log.error("cannot reapply a revocation after the restore", ["why": .of(fault)])
        }
        finishAsking()
      }
    }
  }

  /// Tells all nodes the highest base: the next loss of any disk goes on behind it.
  func spreadHighestBase() {
    let highest = node.highestBase.value
    if highest == 0 || isRestored || isWithheld { return }
    for peer in others where spreadBases[peer] ?? 0 < highest {
      let question = RevokedQuestion(since: .distantFuture, highest: highest)
      host.calls.call(peer, .ended, question.encoded, timeout: .seconds(2), on: loop) {
        [self] result in
        if case .success = result { spreadBases[peer] = highest }
      }
    }
  }

  // MARK: answering

  func serveRevoked(_ bytes: [UInt8], from peer: NodeID, _ reply: @escaping ClusterCalls.Reply) {
    guard let question = try? RevokedQuestion(decoding: bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    var answer = RevokedAnswer()
    // The disk of the node that answers may have been put back itself, and what it heard in between
    // with it.
    if let own = node.restoration.value, own.begun > question.since,
      !tokens.revocations.board.isWhole(peer)
    {
      answer.lacksSince = own.taken
    }
    answer.signingKeys = node.signing.value.encoded
    let hasReadLog = tokens.revocations.board.isWhole(peer)
    host.loop.post { [self, answer] in
      let lacks = !hasReadLog && host.proof.mayHaveLostData(since: question.since)
      node.store.read { [self] store in
        do throws(Fault) {
          var answer = answer
          if lacks { answer.lacksSince = answer.lacksSince ?? question.since }
          answer.highest = try node.note(highest: question.highest)
          if question.since < .distantFuture { try Self.fill(&answer, question, from: store) }
          send(answer, to: peer, reply)
        } catch {
          reply(.failure(error))
        }
      }
    }
  }

  /// The question does not tell whether the node knows guests, so it is asked when that matters.
  private func send(_ answer: RevokedAnswer, to peer: NodeID, _ reply: @escaping ClusterCalls.Reply)
  {
    let older = answer.lines.withoutGuests
    if older == answer.lines { return reply(.success(answer.encoded)) }
    let method = ClusterTokens.Feature.exchangedTokens.method
    host.calls.call(peer, method, ClusterEmpty(), timeout: .seconds(1), on: loop) { result in
      var answer = answer
      if let fault = result.fault {
        // The node asks again after a failure, but not after an answer that it cannot read.
        guard fault.code == .unimplemented else { return reply(.failure(fault)) }
        answer.lines = older
      }
      reply(.success(answer.encoded))
    }
  }

  private static func fill(
    _ answer: inout RevokedAnswer, _ question: RevokedQuestion, from store: Store
  ) throws(Fault) {
    if let dropped = try store.get(.meta, key: RevokedRows.droppedKey),
      question.since < Instant(nanoseconds: Int64(bigEndianBytes: dropped))
    {
      answer.lacksSince = answer.lacksSince ?? question.since
    }
    let from = question.after.isEmpty ? RevokedRows.prefix : question.after
    guard from.starts(with: RevokedRows.prefix) else { throw Fault(.badRequest) }
    try unsafe store.scan(.meta, from: from + [0], to: Store.after(prefix: RevokedRows.prefix)) {
      key, value in
      let value = unsafe [UInt8](value)
      if value.count > 8, RevokedRows.heard(value) >= question.since,
        let line = RevokedRows.line(value)
      {
        answer.lines.append(line)
      }
      if answer.lines.count == NoticeBook.pageLines { answer.next = unsafe [UInt8](key) }
      return answer.next == nil
    }
  }
}

/// The question of a node that was restored from a backup to each other one: what ended since.
///
///     question   u8 version, 1 · i64 since · u64 highest base known · u32 length, key of the last row that came
///     answer     u8 version, 1 · i64 since when something may be missing, 0: nothing is · u64 highest base known ·
///                u8 there is more · u32 length, key of the last row · u32 length, signing keys · u32 length, a `NoticePage`
struct RevokedQuestion: Equatable, Sendable {
  var since: Instant
  var highest: UInt64
  var after: [UInt8] = []

  var encoded: [UInt8] { [1] + wireBytes(since, highest) + counted(after) }
}

extension RevokedQuestion {
  init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(1)
      return try Self(since: r.get(), highest: r.get(), after: counted(in: &r))
    }
  }
}

struct RevokedAnswer: Sendable {
  /// The time since when endings may be missing in this answer; nil: it has all of them.
  var lacksSince: Instant?
  var highest: UInt64 = 0
  /// The place to ask on from; nil: this was the last page.
  var next: [UInt8]?
  var signingKeys: [UInt8] = []
  var lines: [NoticeLine] = []

  var encoded: [UInt8] {
    let page = NoticePage(epoch: 0, from: 0, to: 1, lines: lines, more: false).encoded
    return [1] + bigEndianBytes(lacksSince?.nanoseconds ?? 0) + bigEndianBytes(highest)
      + [next == nil ? 0 : 1] + counted(next ?? []) + counted(signingKeys) + counted(page)
  }
}

extension RevokedAnswer {
  init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(1)
      let (lacks, highest) = try (r.get(Instant.self), r.get(UInt64.self))
      let (more, next) = try (r.get(Bool.self), counted(in: &r))
      return try Self(
        lacksSince: lacks == .zero ? nil : lacks, highest: highest, next: more ? next : nil,
        signingKeys: counted(in: &r), lines: NoticePage(decoding: counted(in: &r)).lines)
    }
  }
}

private func counted(_ bytes: [UInt8]) -> [UInt8] { bigEndianBytes(UInt32(bytes.count)) + bytes }
private func counted(in r: inout ByteReader) throws(ReadError) -> [UInt8] {
  try r.array(Int(r.get(UInt32.self)))
}
