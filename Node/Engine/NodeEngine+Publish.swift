public import Base
internal import Digest

// A publish: right, retry?, commit order, sequence. What it becomes is settled by its write.
extension NodeEngine {
  public mutating func receivePublish(
    _ id: SessionID, kind: SessionKind, principal: Principal, channel ref: ChannelRef,
    _ publication: Publication, at now: Now
  ) {
    guard let session = open(id, kind: kind, at: now) else { return }
    var item = Item(
      publication: publication, session: session,
      author: Author(
        tenant: principal.anonymous ? ref.tenant : principal.tenant,
        payer: principal.payer(in: ref.tenant),
        key: principal.anonymous ? RecordID(0) : principal.key, anonymous: principal.anonymous),
      arrived: now.monotonic)
    guard publication.frame.count >= Publication.leastBytes(publication.hasSuffix) else {
      answer(item, ref, .refused(Fault(.badRequest, "frame without payload"), winner: 0))
      return
    }
    guard publication.frame.count <= Publication.mostBytes else {
      let fault = Fault(
        .tooLarge,
        "a message of \(publication.frame.count) bytes is over the limit of \(Limits.messageBytes) bytes"
      )
      answer(item, ref, .refused(fault, winner: 0))
      return
    }
    if publication.producer != 0,
      publication.producerSequence == 0 || publication.producerSequence >= UInt64.max >> 1
    {
      answer(item, ref, .refused(Fault(.badRequest, "producer_sequence"), winner: 0))
      return
    }
    // No client speaks for the relay.
    if publication.type == VoidMarker.type { item.publication.type = 0 }
    guard let c = touch(ref) else {
      answer(item, ref, .refused(Fault(.nameCollision), winner: 0))
      return
    }
    if ref.archived { enter(item) }
    // The usual case without the queue.
    if case .ready = c.phase, !c.blocked, c.waiting.isEmpty {
      admit(item, principal, c, at: now)
    } else {
      perform(.publish(item, principal), on: c, at: now)
    }
  }

  // MARK: what is in hand

  /// Counts a publish as in hand, and pauses its session when that is too much.
  mutating func enter(_ item: Item) {
    let s = item.session
    let cost = item.publication.cost
    s.pendingBytes &+= cost
    counters.pendingBytes &+= cost
    guard !s.paused, !s.closed,
      s.pendingBytes > settings.sessionPendingBytes
        || counters.pendingBytes > settings.shardPendingBytes
    else { return }
    s.paused = true
    pausedSessions.append(s)
    effects.append(.event(s.id, .pause))
  }

  /// A publish is no longer in hand.
  mutating func leave(_ item: Item, _ c: Channel) {
    guard c.ref.archived else { return }
    let cost = item.publication.cost
    item.session.pendingBytes &-= cost
    counters.pendingBytes &-= cost
  }

  /// Lets paused sessions go on, once per call of an input that settled publishes.
  mutating func resumePaused() {
    guard !pausedSessions.isEmpty, counters.pendingBytes <= settings.shardPendingBytes else {
      return
    }
    // Paused for the whole shard: not before it is half empty.
    let space = counters.pendingBytes <= settings.shardPendingBytes / 2
    var retained: [Session] = []
    for s in pausedSessions {
      if space, s.pendingBytes <= settings.sessionPendingBytes / 2 {
        s.paused = false
        effects.append(.event(s.id, .resume))
      } else {
        retained.append(s)
      }
    }
    pausedSessions = retained
  }

  mutating func answer(_ item: Item, _ ref: ChannelRef, _ outcome: PublishOutcome) {
    switch outcome {
    case .accepted(_, let duplicate): if duplicate { counters.duplicates += 1 }
    case .refused: counters.refused += UInt64(item.publication.count)
    case .found: break
    }
    guard item.publication.token != 0 || item.publication.mls == .commit, !item.session.closed
    else {
      return
    }
    for _ in 0..<item.publication.count {
      effects.append(
        .event(
          item.session.id,
          .answer(ref, token: item.publication.token, mls: item.publication.mls, outcome)))
    }
  }

  mutating func refuse(_ item: Item, _ c: Channel, _ fault: Fault, winner: UInt64 = 0) {
    leave(item, c)
    answer(item, c.ref, .refused(fault, winner: winner))
  }

  /// Refuses a publish that its producer may retry.
  mutating func refuseForNow(_ item: Item, _ c: Channel, _ fault: Fault, at now: Now) {
    awaitRetry(of: item, c, fault, at: now)
    refuse(item, c, fault)
  }

  /// Keeps the producer's later publishes behind the retry of one that is not in the channel.
  mutating func awaitRetry(of item: Item, _ c: Channel, _ fault: Fault, at now: Now) {
    let p = item.publication
    guard item.session.kind == .service else { return }
    switch c.producers.judge(p.producer, p.producerSequence) {
    case .same, .lookUp: break
    case .append, .unknown:
      retries.receiveRefusal(
        fault, of: p.producer, p.producerSequence, in: c.ref.id, at: now.monotonic)
    }
  }

  /// Trouble with the disk: nothing new is ordered.
  var currentProblem: Fault? {
    diskFull ? Fault(.diskFull) : writeFailure
  }

  private var writeFailure: Fault? {
    failing || failure != nil ? Fault(.unavailable, "a write failed") : nil
  }

  /// The same for one channel. A queue's log goes on while the disk is full, as only its entries can free its space; the queue
  /// refuses new calls itself.
  func problem(of c: Channel) -> Fault? { c.floor == nil ? currentProblem : writeFailure }

  // MARK: order

  /// Asks for the right, then goes on.
  mutating func admit(_ item: Item, _ principal: Principal, _ c: Channel, at now: Now) {
    guard hasRight(item, principal, c, at: now), !pace(item, principal, c) else { return }
    accept(item, c, at: now)
  }

  /// Refuses the publish unless its sender may use the channel.
  mutating func hasRight(_ item: Item, _ principal: Principal, _ c: Channel, at now: Now) -> Bool {
    if case .broken(let fault) = c.phase {
      failLookup(item, c, fault, at: now)
      return false
    }
    guard mayUse(principal, c) else {
      effects.append(.note(.publishWithoutRight(c.ref, item.session.id)))
      refuse(item, c, Fault(.forbidden))
      return false
    }
    return true
  }

  /// Takes a publish that has the right: it is ordered now, or held, or refused, by the state of
  /// the disk.
  mutating func accept(_ item: Item, _ c: Channel, at now: Now) {
    if item.session.isEnded { return leave(item, c) }
    if let request = item.publication.request, serve(request, item, c, at: now) { return }
    if !overdueSlots.isEmpty, c.ref.archived, overdueSlots.contains(c.slot) {
      awaitRetry(of: item, c, NodeEngine.noQuorum, at: now)
      return failWithoutQuorum(item, c)
    }
    if refusesMessages(by: item.author.tenant, in: c), c.ref.archived, c.floor == nil {
      if !isRetry(item, c, at: now) { refuseFull(item, c, at: now) }
      return
    }
    if c.ref.archived, !c.held.isEmpty || diskFull && c.floor == nil || failing || failure != nil {
      if item.session.kind == .skytale {
        hold(item, c, at: now)
      } else if !isRetry(item, c, at: now) {
        // Only a publish that is surely not in the channel is refused.
        refuseForNow(item, c, currentProblem ?? Fault(.unavailable), at: now)
      }
      return
    }
    order(item, c, at: now)
  }

  /// Whether a publish repeats one that is taken already (or may be): it gets that one's answer.
  private mutating func isRetry(_ item: Item, _ c: Channel, at now: Now) -> Bool {
    let p = item.publication
    if p.producer != 0, !orderProducer(item, c, at: now) { return true }
    guard p.mls == .commit,
      case .same(let sequence) = c.gate.judge(epoch: p.epoch, digest: p.digest, mayOpen: false)
    else { return false }
    answerAgain(item, c, sequence)
    return true
  }

  /// Repeats the first answer, once the write of the first copy is confirmed.
  private mutating func answerAgain(_ item: Item, _ c: Channel, _ sequence: UInt64) {
    if c.shelf.void(at: sequence) != nil {
      refuse(item, c, Fault(.commitVoid))
    } else if sequence <= c.written.last || !c.ref.archived {
      leave(item, c)
      answer(item, c.ref, .accepted(sequence: sequence, duplicate: true))
    } else {
      latecome(item, c, .duplicate(of: sequence))
    }
  }

  mutating func order(_ item: Item, _ c: Channel, at now: Now) {
    if retries.isActive,
      let fault = retries.admit(
        item.publication.producer, item.publication.producerSequence, in: c.ref.id,
        at: now.monotonic)
    {
      if !isRetry(item, c, at: now) { refuse(item, c, fault) }
      return
    }
    if item.publication.producer != 0, !orderProducer(item, c, at: now) { return }
    if item.publication.mls == .commit {
      orderCommit(item, c, at: now)
    } else {
      place(item, c, generation: c.gate.generation, at: now)
    }
  }

  /// - Returns: true when the publish is new and goes on.
  private mutating func orderProducer(_ item: Item, _ c: Channel, at now: Now) -> Bool {
    let producer = item.publication.producer
    let number = item.publication.producerSequence
    switch c.producers.judge(producer, number) {
    case .append: return true
    case .same(let sequence): answerAgain(item, c, sequence)
    case .lookUp:
      guard c.ref.archived else {
        refuse(item, c, Fault(.producerStale))
        return false
      }
      seek(c, producer, number, .retry(c, item))
    case .unknown:
      c.blocked = true
      c.blockedItem = item
      seek(c, producer, .max, .producer(c))
    }
    return false
  }

  private mutating func seek(
    _ c: Channel, _ producer: UInt64, _ sequence: UInt64, _ lookup: Lookup
  ) {
    let ticket = ticket()
    lookups[ticket] = lookup
    c.lookups += 1
    counters.reads += 1
    effects.append(
      .seekBefore(
        ticket: ticket, key: ProducerRow.key(c.ref.id, producer, sequence),
        prefix: ProducerRow.prefix))
  }

  mutating func ticket() -> UInt64 {
    defer { nextTicket += 1 }
    return nextTicket
  }

  private mutating func orderCommit(_ item: Item, _ c: Channel, at now: Now) {
    let p = item.publication
    if !c.shelf.voids.isEmpty, c.shelf.isVoid(p.digest) {
      refuse(item, c, Fault(.commitVoid))
      return
    }
    if settings.faults.contains(.secondCommit) {
      place(item, c, generation: c.gate.generation, at: now)
      return
    }
    let verdict = c.gate.judge(
      epoch: p.epoch, digest: p.digest, mayOpen: p.epoch == 0 && mayOpen(item.author, c.gate))
    switch verdict {
    case .first(let generation, let opens):
      if let fault = refusal(of: p, c, at: now) {
        refuseForNow(item, c, fault, at: now)
        return
      }
      let sequence = c.last + 1
      c.contest = EpochContest()
      c.gate.accept(
        epoch: p.epoch, digest: p.digest, sequence: sequence, generation: generation,
        by: HeadRow.Opener(
          tenant: item.author.anonymous ? .none : item.author.tenant, key: item.author.key,
          session: item.session.id, run: writer))
      if opens {
        counters.generations += 1
        effects.append(
          .note(.generationOpened(c.ref, generation: generation, sequence: sequence)))
      }
      place(item, c, generation: generation, at: now)
    case .same(let sequence): answerAgain(item, c, sequence)
    case .taken(let winner):
      if winner <= c.written.last || !c.ref.archived {
        lose(item, c, to: winner)
      } else {
        latecome(item, c, .loser(to: winner))
      }
    }
  }

  /// May this sender begin a new generation: whoever began the present one, or anyone once that one's
  /// stream has ended (a restart ends every stream).
  private func mayOpen(_ p: Author, _ gate: EpochGate) -> Bool {
    guard let opener = gate.opener else { return true }
    if !p.anonymous, opener.tenant != .none, opener.tenant == p.tenant, opener.key == p.key {
      return true
    }
    return opener.run != writer || session(opener.session) == nil
  }

  mutating func lose(_ item: Item, _ c: Channel, to winner: UInt64) {
    if c.ref.archived, winner == c.gate.newest?.sequence {
      c.contest.receiveRefusal(
        of: item.session.id, digest: item.publication.digest.0, for: winner, at: item.arrived)
      suspects.insert(c.ref.id)
    }
    effects.append(
      .note(.commitRefused(c.ref, epoch: item.publication.epoch, winner: winner)))
    refuse(item, c, Fault(.epochTaken), winner: winner)
  }

  mutating func latecome(_ item: Item, _ c: Channel, _ role: Item.Role) {
    var item = item
    item.role = role
    c.latecomers.append(item)
  }

  /// Gives the next sequences.
  mutating func place(_ item: Item, _ c: Channel, generation: UInt32, at now: Now) {
    let sequence = c.last + 1
    let p = item.publication
    c.last += UInt64(p.count)
    if p.mls == .application { c.contest.receiveMessage(epoch: p.epoch) }
    if p.hasSuffix {
      p.frame.patch(sequence, at: p.frame.count - Limits.suffixBytes)
      for at in p.more.indices {
        let frame = p.more[at]
        frame.patch(sequence + 1 + UInt64(at), at: frame.count - Limits.suffixBytes)
      }
    }
    if p.producer != 0 {
      c.producers.take(
        p.producer, p.producerSequence, at: sequence, window: settings.producerWindow,
        written: c.written.last)
      if c.producers.count > settings.producersPerChannel {
        c.producers.trim(to: settings.producersPerChannel)
      }
    }
    guard c.ref.archived else {
      relay(item, c, first: sequence, generation: generation, at: now)
      return
    }
    var item = item
    item.role = .append(sequence: sequence, generation: generation)
    c.pending.append(item)
    if !c.inDirty {
      c.inDirty = true
      dirty.append(c)
    }
  }

  /// Delivers messages of an unarchived channel at once.
  private mutating func relay(
    _ item: Item, _ c: Channel, first: UInt64, generation: UInt32, at now: Now
  ) {
    let p = item.publication
    c.written.last = c.last
    c.sealed.last = c.last
    if p.producer != 0 { c.producers.confirmWrite(p.producer, p.producerSequence) }
    if p.mls == .commit { c.gate.confirmWrite(through: c.last) }
    _ = c.gate.trim(to: settings.commitsPerChannel, written: c.last)
    let count = UInt64(p.count)
    let size = UInt64(item.payloadBytes)
    meter(item, c, day: UsageRow.day(now.wall), messages: count, bytes: size)
    if !exchange(&usageTimer, with: true) { timers.set(now.monotonic + .seconds(1), .usage) }
    counters.messages += count
    counters.bytes += size
    c.traffic.add(messages: p.count, bytes: item.payloadBytes)
    answer(item, c.ref, .accepted(sequence: first, duplicate: false))
    var delivery = Delivery(
      sequence: first, frame: p.frame, type: p.type, mls: p.mls, epoch: p.epoch,
      generation: generation, producer: p.producer, producerSequence: p.producerSequence,
      wall: now.wall, hasSuffix: p.hasSuffix)
    deliverUnarchived(delivery, from: item.session, c, at: now)
    for frame in p.more {
      delivery.sequence += 1
      delivery.frame = frame
      deliverUnarchived(delivery, from: item.session, c, at: now)
    }
  }

  mutating func meter(_ item: Item, _ c: Channel, day: UInt32, messages: UInt64, bytes: UInt64) {
    if item.author.payer == .none { return }
    usage.add(
      UsageTable.Key(tenant: item.author.payer, day: day), messages: messages, bytes: bytes)
  }

  /// Counts what a tenant sent that this engine did not order.
  public mutating func receiveUsage(
    _ tenant: TenantID, messages: UInt64, bytes: UInt64, at now: Now
  ) {
    usage.add(
      UsageTable.Key(tenant: tenant, day: UsageRow.day(now.wall)), messages: messages, bytes: bytes)
    if !exchange(&usageTimer, with: true) { timers.set(now.monotonic + .seconds(1), .usage) }
  }

  // MARK: old retries

  /// Answers `.seekBefore`.
  public mutating func receiveRow(ticket: UInt64, row: Row?, at now: Now) {
    guard let lookup = lookups.removeValue(forKey: ticket) else { return }
    var runs: [ProducerRun] = []
    var damaged = false
    if let row {
      if let read = try? ProducerRow.runs(row.value) { runs = read } else { damaged = true }
    }
    switch lookup {
    case .retry(let c, let item):
      c.lookups -= 1
      if damaged { effects.append(.note(.damagedState(c.ref, kind: StateKind.producer))) }
      let wanted = item.publication.producerSequence
      if let place = runs.lazy.compactMap({ $0.place(wanted) }).first {
        if c.shelf.void(at: place) != nil { return refuse(item, c, Fault(.commitVoid)) }
        leave(item, c)
        answer(item, c.ref, .accepted(sequence: place, duplicate: true))
      } else {
        refuse(item, c, damaged ? Fault(.damaged) : Fault(.producerStale))
      }
    case .producer(let c):
      c.lookups -= 1
      unblock(c, at: now) { engine, item in
        if damaged {
          engine.effects.append(.note(.damagedState(c.ref, kind: StateKind.producer)))
          engine.failLookup(item, c, Fault(.damaged), at: now)
        } else {
          c.producers.learn(item.publication.producer, runs)
          // Trouble may have come meanwhile: the publish goes the whole way again.
          engine.accept(item, c, at: now)
        }
      }
    case .group(let c, let item, let place, let epoch):
      c.lookups -= 1
      receiveGroup(row, item, c, place, epoch: epoch, at: now)
    case .cursor, .retention: invariantFailure("a row for a read of records")
    }
  }

  /// A read or seek failed.
  public mutating func receiveReadFailed(ticket: UInt64, _ fault: Fault, at now: Now) {
    guard let lookup = lookups.removeValue(forKey: ticket) else { return }
    switch lookup {
    case .retry(let c, let item):
      c.lookups -= 1
      failLookup(item, c, fault, at: now)
    case .producer(let c):
      c.lookups -= 1
      unblock(c, at: now) { engine, item in engine.failLookup(item, c, fault, at: now) }
    case .cursor(let s):
      s.channel.lookups -= 1
      if s.state != .ended { end(s.session, fault) }
    case .retention(let c):
      c.lookups -= 1
      c.retentionBusy = false
    case .group(let c, let item, _, _):
      c.lookups -= 1
      answer(item, c.ref, .refused(fault, winner: 0))
    }
  }

  /// The publish cannot be judged: a caller retries, a stream must end.
  private mutating func failLookup(_ item: Item, _ c: Channel, _ fault: Fault, at now: Now) {
    refuseForNow(item, c, fault, at: now)
    if item.session.kind == .skytale { end(item.session, Fault(.unavailable)) }
  }

  private mutating func unblock(
    _ c: Channel, at now: Now, _ body: (inout NodeEngine, Item) -> Void
  ) {
    c.blocked = false
    if let item = c.blockedItem {
      c.blockedItem = nil
      body(&self, item)
    }
    drain(c, at: now)
    if c.inHeld { releaseHeld(at: now) }
  }
}
