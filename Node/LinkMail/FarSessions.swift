public import Base
public import Engine

/// The sessions of one loop that use channels owned by other nodes: what each has asked for and how far it came, so that a
/// new owner, or another process of the old one, can be asked again, and nothing is lost, doubled or heard twice.
///
/// A value: no I/O, no clock. A publish keeps a number of its session until it is answered, and goes under a producer id
/// of its own: the owner's table of producers makes the second of two harmless. A subscription remembers the last
/// sequence that came, and begins anew behind it.
public struct FarSessions {
  /// The bit in the token of a publish that marks that somebody waits for its answer.
  public static let awaited: UInt64 = 1 << 63

  private let loop: Int
  private let writer: UInt64
  private var sessions = FarTable()
  /// The numbers of channels; the channels by number (without its highest byte, the loop); and the
  /// channels that were introduced to each node.
  private var numbered: [ChannelID: UInt32] = [:]
  private var refs: [ChannelRef?] = []
  private var introduced: [NodeID: Set<ChannelID>] = [:]
  /// Numbers that were taken back. They rest until the next time numbers are taken back, so that no
  /// mail with them is under way.
  private var freeNumbers: [UInt32] = []
  private var restingNumbers: [UInt32] = []
  /// The number of channels that are numbered before unused numbers are taken back.
  private let fewestNumbers: Int
  private var untilTakenBack: Int
  private var refusedNumbers = 0
  /// Counts how often introductions to owners became void: one of an earlier round holds no more.
  private var introductionRound: UInt64 = 1
  /// Sessions with credit that is not paid yet.
  private var indebted: [SessionID] = []
  /// Sessions so far, and cursors asked for: no two share a number.
  private var made: UInt64 = 0
  private var lastAsked: UInt64 = 0
  /// Nodes whose links are crowded: sessions that publish there are read no further.
  private var crowded: Set<NodeID> = []

  /// - Parameters:
  ///   - loop: at most 255; channel numbers of two loops differ.
  ///   - writer: random, another in each process: it tells producers apart.
  ///   - numbers: the number of channels that get one before unused numbers are looked for.
  public init(loop: Int, writer: UInt64, numbers: Int = Limits.farChannels) {
    invariant((0..<256).contains(loop), "loop \(loop)")
    self.loop = loop
    fewestNumbers = numbers
    untilTakenBack = numbers
    self.writer = writer
  }

  public var count: Int { sessions.count }
  /// Whether a publish waits for its owner's answer.
  public var hasUnanswered: Bool { sessions.all.contains { $0.pending > 0 } }

  /// Whether the session has used the channel through this.
  public func uses(_ id: SessionID, _ channel: ChannelID) -> Bool {
    sessions[id]?.find(channel) != nil
  }

  /// Channels in use whose owner, as last received here, is another than `owner` says.
  public func channels(whoseOwnerIsNot owner: (ChannelID) -> NodeID) -> [ChannelRef] {
    var found: [ChannelID: ChannelRef] = [:]
    for far in sessions.all {
      for (id, use) in far.uses where use.owner != owner(id) { found[id] = use.ref }
    }
    return found.values.sorted { $0.id < $1.id }
  }

  /// Every channel that a session uses, once for each session.
  public var allChannels: [ChannelRef] { sessions.all.flatMap { $0.uses.values.map(\.ref) } }

  // MARK: from sessions

  public mutating func publish(
    _ id: SessionID, _ principal: Principal, _ kind: SessionKind, _ ref: ChannelRef,
    _ publication: Publication, to owner: NodeID, into effects: inout [FarEffect]
  ) {
    let far = session(id, principal, kind)
    guard let use = use(far, ref, owner, &effects) else { return }
    far.number += 1
    var sent = publication
    sent.token = far.number | (publication.token == 0 ? 0 : FarSessions.awaited)
    if sent.producer == 0 {
      sent.producer = far.producer
      sent.producerSequence = far.number
    }
    far.keep(PendingPublish(publication: sent, token: publication.token), for: use)
    if far.pendingBytes > Limits.farPendingBytes { far.isCrowded = true }
    if !crowded.isEmpty, crowded.contains(use.owner) { far.slowedBy.insert(use.owner) }
    judge(far, &effects)
    if !use.waits { send(sent, far, use, &effects) }
  }

  public mutating func subscribe(
    _ id: SessionID, _ principal: Principal, _ kind: SessionKind, _ ref: ChannelRef, start: Start,
    follow: Bool, limit: UInt64, token: UInt64, to owner: NodeID, into effects: inout [FarEffect]
  ) {
    let far = session(id, principal, kind)
    guard let use = use(far, ref, owner, &effects) else { return }
    // One cursor per session and channel: it goes on as it is.
    if let cursor = use.cursor {
      effects.append(.event(id, .subscribed(ref, token: token, head: cursor.last ?? 0, nil)))
      return
    }
    use.cursor = FarCursor(start: start, follow: follow, limit: limit, token: token)
    if !use.waits { sendCursor(far, use, &effects) }
  }

  public mutating func unsubscribe(
    _ id: SessionID, _ ref: ChannelRef, into effects: inout [FarEffect]
  ) {
    guard let far = sessions[id], let use = far.find(ref.id), use.cursor != nil else { return }
    use.cursor = nil
    if !use.waits {
      let number = introduce(ref, to: use.owner, &effects)
      effects.append(.mail(use.owner, .request(far.id, channel: number, .unsubscribe)))
    }
  }

  /// Bytes that came from `owner` have left for the socket.
  public mutating func credit(
    _ id: SessionID, bytes: Int, to owner: NodeID, into effects: inout [FarEffect]
  ) {
    guard bytes > 0, let far = sessions[id], far.opened.contains(owner) else { return }
    let due = far.owe(bytes, to: owner)
    if due >= Limits.farCreditBytes {
      effects.append(.mail(owner, .credit(id, bytes: UInt64(far.takeDue(to: owner)))))
    } else if !far.isIndebted {
      far.isIndebted = true
      indebted.append(id)
      if indebted.count == 1 { effects.append(.creditDue) }
    }
  }

  /// Pays all credit that was too little for a mail of its own.
  public mutating func payCredit(into effects: inout [FarEffect]) {
    for id in indebted {
      guard let far = sessions[id] else { continue }
      far.isIndebted = false
      for (owner, bytes) in far.takeDue() where far.opened.contains(owner) {
        effects.append(.mail(owner, .credit(id, bytes: UInt64(bytes))))
      }
    }
    indebted.removeAll(keepingCapacity: indebted.count <= 1_024)
  }

  /// Closes a session whose stream is over: its cursors end, and its publishes still go to their
  /// owners.
  public mutating func close(_ id: SessionID, into effects: inout [FarEffect]) {
    guard let far = sessions[id], !far.isLeaving else { return }
    far.dropQuestions()
    if far.pending == 0 { return forget(far, &effects) }
    far.isLeaving = true
    for key in far.uses.keys.sorted() {
      if let use = far.uses[key] { unsubscribe(id, use.ref, into: &effects) }
    }
  }

  private mutating func forget(_ far: Far, _ effects: inout [FarEffect]) {
    sessions.remove(far.id)
    for owner in far.opened.sorted() { effects.append(.mail(owner, .closed(far.id))) }
  }

  private mutating func session(
    _ id: SessionID, _ principal: Principal, _ kind: SessionKind
  ) -> Far {
    if let known = sessions[id] { return known }
    // Producer ids are spread, so that two sessions never share one.
    made += 1
    let word = splitMix(writer &+ made &* 0x9e37_79b9_7f4a_7c15)
    let far = Far(id, principal, kind, producer: word == 0 ? 1 : word)
    sessions.insert(far)
    return far
  }

  /// nil: the session uses too many channels, and has ended.
  private mutating func use(
    _ far: Far, _ ref: ChannelRef, _ owner: NodeID, _ effects: inout [FarEffect]
  ) -> FarUse? {
    if let known = far.find(ref.id) { return known }
    if far.uses.count >= Limits.farChannelsPerSession { far.dropIdle() }
    if far.uses.count >= Limits.farChannelsPerSession {
      giveUp(far, Fault(.unavailable, "one stream uses too many channels"), &effects)
      return nil
    }
    if numbered.count >= fewestNumbers * 8 {
      // Unused numbers are looked for now and then: other sessions may have left.
      if refusedNumbers % 1_024 == 0 { takeNumbersBack() }
      refusedNumbers += 1
    }
    if numbered.count >= fewestNumbers * 8 {
      giveUp(far, Fault(.unavailable, "too many channels of other nodes are in use"), &effects)
      return nil
    }
    let made = FarUse(ref, owner)
    far.uses[ref.id] = made
    if owner == .none { wait(made, after: 0, &effects) }
    return made
  }

  /// Holds the channel's requests back until `receiveOwner` names an owner.
  private func wait(_ use: FarUse, after revision: UInt64, _ effects: inout [FarEffect]) {
    use.waits = true
    effects.append(.wantMap(after: revision, use.ref))
  }

  /// Pauses the session once, for whatever reasons, or lets it go on.
  private func judge(_ far: Far, _ effects: inout [FarEffect]) {
    let wanted = far.isCrowded || !far.pausedBy.isEmpty || !far.slowedBy.isEmpty
    guard wanted != far.isPaused else { return }
    far.isPaused = wanted
    effects.append(.event(far.id, wanted ? .pause : .resume))
  }

  /// A cursor that a session had at an engine of this node: its channel is `owner`'s now, and there it goes on.
  public mutating func receiveMoved(
    _ moved: MovedCursor, _ principal: Principal, _ kind: SessionKind, to owner: NodeID,
    into effects: inout [FarEffect]
  ) {
    let far = session(moved.session, principal, kind)
    guard let use = use(far, moved.ref, owner, &effects), use.cursor == nil else { return }
    let start = moved.ref.archived ? Start.sequence(moved.next) : .live
    var cursor = FarCursor(start: start, follow: moved.follow, limit: moved.limit, token: 0)
    cursor.isAnnounced = true
    cursor.last = moved.ref.archived ? moved.next - 1 : nil
    cursor.own = moved.own
    use.cursor = cursor
    if !use.waits { sendCursor(far, use, &effects) }
  }

  // MARK: to owners

  private mutating func introduce(
    _ ref: ChannelRef, to owner: NodeID, _ effects: inout [FarEffect]
  ) -> UInt32 {
    let number: UInt32
    if let known = numbered[ref.id] {
      if introduced[owner]?.contains(ref.id) == true { return known }
      number = known
    } else {
      if untilTakenBack <= 0 { takeNumbersBack() }
      untilTakenBack -= 1
      let at = freeNumbers.popLast() ?? UInt32(refs.count)
      if at == refs.count { refs.append(ref) } else { refs[Int(at)] = ref }
      number = UInt32(loop) << 24 | at
      numbered[ref.id] = number
    }
    introduced[owner, default: []].insert(ref.id)
    effects.append(.mail(owner, .channel(number, ref.family, name: ref.name)))
    return number
  }

  /// Channels that no session of this loop uses lose their numbers. What is still under way with one may be for sessions of
  /// other loops: it must not mean another channel when it comes.
  private mutating func takeNumbersBack() {
    var used: Set<ChannelID> = []
    for far in sessions.all { used.formUnion(far.uses.keys) }
    freeNumbers += restingNumbers
    restingNumbers = []
    for at in refs.indices {
      guard let ref = refs[at], !used.contains(ref.id) else { continue }
      refs[at] = nil
      restingNumbers.append(UInt32(at))
    }
    numbered = numbered.filter { used.contains($0.key) }
    introduced = introduced.mapValues { $0.intersection(used) }
    untilTakenBack = max(fewestNumbers, used.count)
  }

  private func open(_ far: Far, at owner: NodeID, _ effects: inout [FarEffect]) {
    if far.opened.contains(owner) { return }
    far.opened.append(owner)
    effects.append(.mail(owner, .opened(far.id, far.principal, far.kind)))
  }

  private func ref(_ number: UInt32) -> ChannelRef? {
    let at = Int(number & 0xff_ffff)
    return Int(number >> 24) == loop && at < refs.count ? refs[at] : nil
  }

  private mutating func send(
    _ publication: Publication, _ far: Far, _ use: FarUse, _ effects: inout [FarEffect]
  ) {
    // An introduction holds until the next round begins, or the owner changes.
    if use.introducedIn != introductionRound || use.introducedTo != use.owner {
      open(far, at: use.owner, &effects)
      use.number = introduce(use.ref, to: use.owner, &effects)
      use.introducedIn = introductionRound
      use.introducedTo = use.owner
    }
    effects.append(.mail(use.owner, .request(far.id, channel: use.number, .publish(publication))))
  }

  /// Asks for the cursor as it stands: behind what came, for what is left of its limit.
  private mutating func sendCursor(_ far: Far, _ use: FarUse, _ effects: inout [FarEffect]) {
    guard var cursor = use.cursor else { return }
    // The cursor has had all it wanted, and the owner's `readEnded` was lost.
    if cursor.limit != 0, cursor.count >= cursor.limit {
      use.cursor = nil
      return effects.append(.event(far.id, .readEnded(use.ref)))
    }
    lastAsked += 1
    // Asked again, it is the same cursor: what its owner sent before it heard that goes on in order.
    cursor.asked = lastAsked
    if cursor.first == 0 { cursor.first = lastAsked }
    use.cursor = cursor
    open(far, at: use.owner, &effects)
    let number = introduce(use.ref, to: use.owner, &effects)
    let start = cursor.last.map { Start.sequence(min($0, Limits.maxSequence) + 1) } ?? cursor.start
    let limit = cursor.limit == 0 ? 0 : cursor.limit - cursor.count
    let wanted = SubscribeRequest(
      start: start, follow: cursor.follow, limit: limit, token: cursor.asked)
    effects.append(.mail(use.owner, .request(far.id, channel: number, .subscribe(wanted))))
  }

  // MARK: from owners

  public mutating func receive(
    _ mail: LinkMail, from owner: NodeID, into effects: inout [FarEffect]
  ) {
    switch mail {
    case .deliver(let ids, let channel, let delivery):
      guard let ref = ref(channel) else { return effects.append(.stray(owner)) }
      deliver(ids, ref, delivery, owner, &effects)
    case .event(let id, .answer(let channel, let token, let mls, let outcome)):
      answer(id, channel, token, mls, outcome, owner, &effects)
    case .answers(let id, let channel, let token, let sequence, let count):
      guard let (far, use) = find(id, channel, owner) else { return }
      for i in 0..<UInt64(count) {
        let outcome = PublishOutcome.accepted(sequence: sequence &+ i, duplicate: false)
        _ = resolve(far, use, token &+ i, .none, outcome, &effects)
      }
      answered(far, &effects)
    case .event(let id, .subscribed(let channel, let token, let head, let fault)):
      subscribed(id, channel, token, head, fault, owner, &effects)
    case .event(let id, .readEnded(let channel)):
      guard let (_, use) = find(id, channel, owner), use.cursor?.isAnswered == true else { return }
      use.cursor = nil
      effects.append(.event(id, .readEnded(use.ref)))
    case .event(let id, .end(let fault)):
      guard let far = sessions[id], far.isOpened(noMore: owner) else { return }
      introductionRound &+= 1
      // A node that has lost the session's channels ends nothing: their new owners answer.
      if fault.reason == .ownerChanged
        || !far.hasChannel(at: owner) && fault.code == .unavailable
      {
        return askAgain(far, of: owner, &effects)
      }
      far.dropPending(of: owner)
      effects.append(.event(id, .end(fault)))
      answered(far, &effects)
    case .event(let id, .pause):
      // A former owner that has resumed may die before it ends the pause.
      guard let far = sessions[id], far.opened.contains(owner), far.hasChannel(at: owner)
      else { return }
      far.pausedBy.insert(owner)
      judge(far, &effects)
    case .event(let id, .resume):
      guard let far = sessions[id], far.pausedBy.remove(owner) != nil else { return }
      judge(far, &effects)
    case .notOwner(_, let channel, _, let revision):
      receiveNotOwner(channel, revision, owner, &effects)
    default: effects.append(.stray(owner))
    }
  }

  /// The owner refuses what it is asked of the channel until it is introduced anew, also if it could take it by then: else
  /// what was sent behind a refused publish would go before it. So nobody here sends any more, and all ask again
  /// together, each in its order.
  private mutating func receiveNotOwner(
    _ channel: UInt32, _ revision: UInt64, _ owner: NodeID, _ effects: inout [FarEffect]
  ) {
    guard let ref = ref(channel), introduced[owner]?.remove(ref.id) != nil else {
      return
    }
    introductionRound &+= 1
    for far in sessions.all {
      guard let use = far.find(ref.id), use.owner == owner, !use.waits else { continue }
      wait(use, after: revision, &effects)
    }
  }

  private func find(_ id: SessionID, _ channel: UInt32, _ owner: NodeID) -> (Far, FarUse)? {
    guard let far = sessions[id], let ref = ref(channel), let use = far.find(ref.id),
      use.owner == owner
    else { return nil }
    return (far, use)
  }

  private mutating func deliver(
    _ ids: [SessionID], _ ref: ChannelRef, _ delivery: Delivery, _ owner: NodeID,
    _ effects: inout [FarEffect]
  ) {
    var passed = 0
    // Mostly all of the sessions get the message.
    while passed < ids.count, take(ids[passed], ref, delivery, owner, &effects) { passed += 1 }
    if passed == ids.count { return effects.append(.deliver(ids, ref, delivery, from: owner)) }
    var some = Array(ids[..<passed])
    for id in ids[(passed + 1)...] where take(id, ref, delivery, owner, &effects) {
      some.append(id)
    }
    if !some.isEmpty { effects.append(.deliver(some, ref, delivery, from: owner)) }
  }

  /// Whether the message is one for the session. If it is not, its credit goes back.
  private mutating func take(
    _ id: SessionID, _ ref: ChannelRef, _ delivery: Delivery, _ owner: NodeID,
    _ effects: inout [FarEffect]
  ) -> Bool {
    guard let far = sessions[id] else { return false }
    if let use = far.find(ref.id), use.owner == owner, use.accepts(delivery, from: far.producer) {
      return true
    }
    credit(id, bytes: delivery.frame.count, to: owner, into: &effects)
    return false
  }

  private func subscribed(
    _ id: SessionID, _ channel: UInt32, _ token: UInt64, _ head: UInt64, _ fault: Fault?,
    _ owner: NodeID, _ effects: inout [FarEffect]
  ) {
    guard let (_, use) = find(id, channel, owner), var cursor = use.cursor, cursor.first > 0,
      (cursor.first...cursor.asked).contains(token)
    else { return }
    if let fault {
      use.cursor = nil
      // A session that has heard that it is subscribed cannot hear that it is not.
      if cursor.isAnnounced { return effects.append(.event(id, .end(fault))) }
    } else {
      if cursor.last == nil {
        switch cursor.start {
        case .live: cursor.last = head
        // Behind a loss there may be fewer, and more before it: where those and replays begin only the owner knows.
        case .last(let count) where count > (head + 1) % Limits.lossStride && head >= count: break
        case .last(let count): cursor.last = head - min(count, head)
        case .replay, .sequence: break
        }
      }
      let wasAnnounced = cursor.isAnnounced
      cursor.isAnswered = true
      cursor.isAnnounced = true
      use.cursor = cursor
      if wasAnnounced { return }
    }
    effects.append(.event(id, .subscribed(use.ref, token: cursor.token, head: head, fault)))
  }

  private mutating func answer(
    _ id: SessionID, _ channel: UInt32, _ number: UInt64, _ mls: MLSKind, _ outcome: PublishOutcome,
    _ owner: NodeID, _ effects: inout [FarEffect]
  ) {
    guard let (far, use) = find(id, channel, owner) else { return }
    // A refusal would say that the message is not in the channel.
    if case .refused(let fault, _) = outcome, fault.code == .unavailable,
      number & ~FarSessions.awaited <= use.doubtfulThrough, use.pending.find(number) != nil,
      far.kind == .service
    {
      return giveUp(far, fault, &effects)
    }
    if resolve(far, use, number, mls, outcome, &effects) { answered(far, &effects) }
  }

  /// Lets a session go on that has room again, and forgets a leaving one that has no answer to wait
  /// for.
  private mutating func answered(_ far: Far, _ effects: inout [FarEffect]) {
    if far.isCrowded, far.pendingBytes <= Limits.farPendingBytes / 2 {
      far.isCrowded = false
      judge(far, &effects)
    }
    if far.isLeaving, far.pending == 0 { forget(far, &effects) }
  }

  /// False: no publish waited for that answer.
  private func resolve(
    _ far: Far, _ use: FarUse, _ number: UInt64, _ mls: MLSKind, _ outcome: PublishOutcome,
    _ effects: inout [FarEffect]
  ) -> Bool {
    guard let pending = far.take(number, of: use) else { return false }
    if case .refused(let fault, _) = outcome, fault.code.isRetriable,
      pending.publication.producer != far.producer
    {
      use.behindRefusal = (number & ~FarSessions.awaited)..<far.number + 1
    }
    var result = outcome
    if case .accepted(let sequence, let duplicate) = outcome {
      // A second copy that this node sent is not the publisher's doing.
      let isOurs =
        pending.publication.producer == far.producer
        && pending.publication.request?.isRepair != true
      result = .accepted(sequence: sequence, duplicate: duplicate && !isOurs)
      if pending.token == Publication.counted {
        effects.append(.event(far.id, .written(count: 1)))
        return true
      }
    }
    if pending.token != 0 || mls == .commit {
      effects.append(.event(far.id, .answer(use.ref, token: pending.token, mls: mls, result)))
    }
    return true
  }

  // MARK: trouble

  /// Asks the node for everything again: the state shared with it is void (`LinkEffect.forgotten`).
  public mutating func receiveForgotten(_ owner: NodeID, into effects: inout [FarEffect]) {
    introduced[owner] = nil
    introductionRound &+= 1
    for far in sessions.all where far.isOpened(noMore: owner) {
      askAgain(far, of: owner, &effects)
    }
  }

  /// Repeats a session's requests to a node that has dropped its proxy.
  private mutating func askAgain(_ far: Far, of owner: NodeID, _ effects: inout [FarEffect]) {
    effects.append(.forgive(far.id, owner))
    far.pausedBy.remove(owner)
    judge(far, &effects)
    for key in far.uses.keys.sorted() {
      if let use = far.uses[key], use.owner == owner, !use.waits { ask(far, use, &effects) }
    }
  }

  /// Ends the waits for a node that the link has given up.
  public mutating func receiveUnreachable(_ owner: NodeID, into effects: inout [FarEffect]) {
    introduced[owner] = nil
    introductionRound &+= 1
    for far in sessions.all {
      guard far.hasChannel(at: owner) else { continue }
      _ = far.isOpened(noMore: owner)
      giveUp(far, Fault(.unavailable, "the node that owns the channel is out of reach"), &effects)
    }
  }

  /// Ends the waits for a channel of which no map has named a willing owner for too long.
  public mutating func receiveUnowned(_ ref: ChannelRef, into effects: inout [FarEffect]) {
    for far in sessions.all {
      guard far.find(ref.id)?.waits == true else { continue }
      giveUp(far, Fault(.unavailable, "no node accepts the channel at the moment"), &effects)
    }
  }

  private mutating func giveUp(_ far: Far, _ fault: Fault, _ effects: inout [FarEffect]) {
    sessions.remove(far.id)
    for other in far.opened.sorted() { effects.append(.mail(other, .closed(far.id))) }
    effects.append(.event(far.id, .end(fault)))
  }

  /// Pauses the sessions that publish to a node whose link holds much, and lets them go on when it
  /// has room again.
  public mutating func receiveCongested(
    _ owner: NodeID, _ isCongested: Bool, into effects: inout [FarEffect]
  ) {
    if isCongested {
      crowded.insert(owner)
      return
    }
    guard crowded.remove(owner) != nil else { return }
    for far in sessions.all where far.slowedBy.remove(owner) != nil { judge(far, &effects) }
  }

  /// The link was too full for a publish, and nothing of it has left. A publish that has an answer
  /// is refused; a stream without answers cannot go on behind a gap, and ends.
  public mutating func receiveRefused(
    _ id: SessionID, channel: UInt32, token number: UInt64, by owner: NodeID,
    into effects: inout [FarEffect]
  ) {
    guard let (far, use) = find(id, channel, owner), let pending = use.pending.find(number) else {
      return
    }
    let fault = Fault(.unavailable, "too much waits for the node that owns the channel")
    if pending.token == 0 { return giveUp(far, fault, &effects) }
    let mls = pending.publication.mls
    answer(id, channel, number, mls, .refused(fault, winner: 0), owner, &effects)
  }

  /// Sets a channel's owner by a newer map. Requests that the last owner has not done go to the new
  /// one.
  public mutating func receiveOwner(
    of ref: ChannelRef, _ owner: NodeID, into effects: inout [FarEffect]
  ) {
    for far in sessions.all {
      guard let use = far.find(ref.id) else { continue }
      guard use.owner != owner || use.waits else { continue }
      if use.owner != owner, !use.waits, use.cursor != nil, far.opened.contains(use.owner) {
        let number = introduce(ref, to: use.owner, &effects)
        effects.append(.mail(use.owner, .request(far.id, channel: number, .unsubscribe)))
      }
      let last = use.owner
      use.owner = owner
      far.slowedBy.remove(last)
      // A node that is gone never ends the pause that it asked for.
      if far.pausedBy.contains(last), !far.hasChannel(at: last) { far.pausedBy.remove(last) }
      judge(far, &effects)
      use.waits = false
      if owner == .none {
        wait(use, after: 0, &effects)
      } else {
        ask(far, use, &effects)
      }
    }
  }

  /// The cursor goes first: so the session hears what its publishes bring about.
  private mutating func ask(_ far: Far, _ use: FarUse, _ effects: inout [FarEffect]) {
    guard sessions[far.id] === far else { return }
    // The owner that is asked now knows of no refusal, and would let these overtake its retry.
    if use.hasPendingBehindRefusal {
      return giveUp(far, Fault(.unavailable, "an earlier publish must be retried first"), &effects)
    }
    use.doubtfulThrough = far.number
    sendCursor(far, use, &effects)
    use.pending.forEach { send($0.publication, far, use, &effects) }
  }
}
