public import Base

// A subscription is a cursor: it begins somewhere, gets every sequence from there in order, and is live
// while it stands at the head.
extension NodeEngine {
  /// - Parameters:
  ///   - follow: false: ends (`readEnded`) at the head as it is now.
  ///   - limit: messages after which it ends; 0: none.
  ///   - token: comes back in `subscribed`.
  public mutating func receiveSubscribe(
    _ id: SessionID, kind: SessionKind, principal: Principal, channel ref: ChannelRef, start: Start,
    follow: Bool = true, limit: UInt64 = 0, token: UInt64 = 0, at now: Now
  ) {
    guard let session = open(id, kind: kind, at: now) else { return }
    guard let c = touch(ref) else {
      effects.append(.event(id, .subscribed(ref, token: token, head: 0, Fault(.nameCollision))))
      return
    }
    perform(
      .subscribe(session, principal, start, follow: follow, limit: limit, token: token), on: c,
      at: now)
  }

  public mutating func receiveUnsubscribe(_ id: SessionID, channel ref: ChannelRef, at now: Now) {
    guard let session = session(id), let c = channels[ref.id] else { return }
    perform(.unsubscribe(session), on: c, at: now)
  }

  mutating func subscribe(
    _ session: Session, _ principal: Principal, _ c: Channel, start: Start, follow: Bool,
    limit: UInt64, token: UInt64, at now: Now
  ) {
    guard !session.closed else { return }
    func answer(_ fault: Fault?) {
      effects.append(
        .event(session.id, .subscribed(c.ref, token: token, head: c.written.last, fault)))
    }
    if case .broken(let fault) = c.phase { return answer(fault) }
    guard mayUse(principal, c) else {
      effects.append(.note(.subscribeWithoutRight(c.ref, session.id)))
      return answer(Fault(.forbidden))
    }
    // One cursor per session and channel: it goes on as it is.
    if session.byChannel[c.ref.id] != nil { return answer(nil) }
    let head = c.written.last
    guard let (next, paced) = begin(start, c, at: now) else {
      return answer(Fault(.retentionPassed))
    }
    answer(nil)
    let s = Subscription(
      session: session, channel: c, tenant: principal.tenant,
      byGrant: !principal.anonymous
        && !(principal.tenant == c.ref.tenant && principal.org == c.ref.org),
      next: next, until: follow ? .max : head, left: limit == 0 ? .max : limit)
    if next <= paced {
      s.paceUntil = paced
      s.paceLeft = settings.replayBurst
    }
    add(s)
    pump(s, at: now)
  }

  private mutating func add(_ s: Subscription) {
    s.indexInSession = s.session.subscriptions.count
    s.session.subscriptions.append(s)
    s.session.byChannel[s.channel.ref.id] = s
    s.indexInChannel = s.channel.subscriptions.count
    s.channel.subscriptions.append(s)
    counters.subscriptions += 1
    s.channel.addToLive(s)
  }

  /// Takes a subscription out of everything it stands in.
  mutating func remove(_ s: Subscription) {
    guard s.state != .ended else { return }
    if s.state == .live {
      s.channel.removeFromLive(s)
    } else {
      s.session.lagging -= 1
      counters.lagging -= 1
    }
    s.state = .ended
    counters.subscriptions -= 1
    counters.bufferBytes -= s.bufferBytes
    s.bufferBytes = 0
    s.buffer.removeAll()
    while !s.queue.isEmpty { s.session.queuedBytes -= s.queue.removeFirst().frame.count }
    s.session.byChannel[s.channel.ref.id] = nil
    let inSession = s.session.subscriptions.removeLast()
    if inSession !== s {
      s.session.subscriptions[s.indexInSession] = inSession
      inSession.indexInSession = s.indexInSession
    }
    let inChannel = s.channel.subscriptions.removeLast()
    if inChannel !== s {
      s.channel.subscriptions[s.indexInChannel] = inChannel
      inChannel.indexInChannel = s.indexInChannel
    }
  }

  /// Takes a cursor away from the head.
  private mutating func fallBehind(_ s: Subscription, _ state: Subscription.State) {
    guard s.state == .live else {
      s.state = state
      return
    }
    s.channel.removeFromLive(s)
    s.state = state
    s.session.lagging += 1
    counters.lagging += 1
    // The tail still knows which messages are the session's own; the archive will not.
    s.channel.tail.forEach(of: s.session.id, from: s.next) { s.publishedItself($0) }
  }

  private mutating func becomeLive(_ s: Subscription) {
    guard s.state != .live else { return }
    s.state = .live
    s.session.lagging -= 1
    counters.lagging -= 1
    s.own.removeAll()
    s.slow = false
    counters.bufferBytes -= s.bufferBytes
    s.bufferBytes = 0
    s.buffer.removeAll()
    s.channel.addToLive(s)
  }

  /// Has a cursor without credit wait for it; its session may stall.
  private mutating func waitForCredit(_ s: Subscription, at now: Now) {
    let session = s.session
    fallBehind(s, .credit)
    if session.waiting.isEmpty { session.quietSince = now.monotonic }
    session.waiting.append(s)
    if !session.stallTimer {
      session.stallTimer = true
      timers.set(now.monotonic + settings.stallTimeout, .stall(session))
    }
  }

  @inline(__always)
  private func hasCredit(_ session: Session, _ bytes: Int) -> Bool {
    session.outstanding == 0 || session.outstanding &+ bytes <= settings.creditBytes
  }

  @inline(__always)
  private mutating func hand(_ delivery: Delivery, to s: Subscription) {
    let bytes = delivery.frame.count
    if s.session.hasCredit { s.session.outstanding &+= bytes }
    counters.deliveries &+= 1
    counters.deliveredBytes &+= UInt64(bytes)
    effects.append(.deliver(s.session.id, s.channel.ref, delivery))
  }

  // MARK: live

  /// Gives the newest messages, which the tail has already, to every live subscriber. A subscriber without credit
  /// falls behind and costs nothing from then on.
  mutating func deliverLive(_ newest: [TailPart], _ c: Channel, at now: Now) {
    let first = newest[0].first
    let count = Int(c.written.last - first) + 1
    let bytes = newest.reduce(0) { $0 &+ $1.bytes }
    // The sessions of other nodes that get all, by link.
    var far: [(loop: Int, sessions: [SessionID])] = []
    var i = 0
    while i < c.live.count {
      let s = c.live[i]
      let id = s.session.id
      guard acceptsAll(s, newest, first: first, count: count, bytes: bytes) else {
        if deliverSome(to: s, newest, c, at: now) { i += 1 }
        continue
      }
      i += 1
      if id.isBehindLink {
        if let at = far.firstIndex(where: { $0.loop == id.loop }) {
          far[at].sessions.append(id)
        } else {
          far.append((id.loop, [id]))
        }
      } else if count == 1 {
        effects.append(.deliver(id, c.ref, newest[0].runs[0].first))
      } else {
        for part in newest { effects.append(.deliverRuns(id, c.ref, part.runs)) }
      }
    }
    if far.isEmpty { return }
    for run in newest.lazy.flatMap(\.runs) {
      for at in 0..<run.count {
        for link in far { effects.append(.deliverFar(link.sessions, c.ref, run[at])) }
      }
    }
  }

  /// Whether a live session gets all of the newest messages, as most do; then its cursor stands behind them.
  private mutating func acceptsAll(
    _ s: Subscription, _ newest: [TailPart], first: UInt64, count: Int, bytes: Int
  ) -> Bool {
    let session = s.session
    guard s.next <= first, s.left > UInt64(count), hasCredit(session, bytes, count),
      !newest.contains(where: { $0.isOf(session.id) })
    else { return false }
    if session.hasCredit { session.outstanding &+= bytes }
    s.left &-= UInt64(count)
    s.next = first &+ UInt64(count)
    counters.deliveries &+= UInt64(count)
    counters.deliveredBytes &+= UInt64(bytes)
    return true
  }

  /// A single message needs some credit, several need credit for all their bytes.
  private func hasCredit(_ session: Session, _ bytes: Int, _ count: Int) -> Bool {
    count == 1
      ? hasCredit(session, bytes)
      : !session.hasCredit || session.outstanding &+ bytes <= settings.creditBytes
  }

  /// Gives a live session the newest messages that it wants and has credit for: whole parts while it can.
  /// - Returns: whether the session stays live.
  private mutating func deliverSome(
    to s: Subscription, _ newest: [TailPart], _ c: Channel, at now: Now
  ) -> Bool {
    let session = s.session
    // The first message that the cursor wants: the first of all, but for a start beyond the head.
    var next = max(newest[0].first, s.next)
    parts: for part in newest where part.end > next && s.left > 0 {
      let count = Int(part.end - part.first)
      if next == part.first, count > 1, !session.id.isBehindLink,
        acceptsAll(s, [part], first: next, count: count, bytes: part.bytes)
      {
        effects.append(.deliverRuns(session.id, c.ref, part.runs))
        next = part.end
        continue
      }
      while next < part.end, s.left > 0 {
        let message = part[next]
        if message.publisher != session.id {
          let bytes = message.frame.count
          guard hasCredit(session, bytes) else { break parts }
          if session.hasCredit { session.outstanding &+= bytes }
          counters.deliveries &+= 1
          counters.deliveredBytes &+= UInt64(bytes)
          effects.append(.deliver(session.id, c.ref, message))
          s.left &-= 1
        }
        next &+= 1
      }
    }
    s.next = max(s.next, next)
    if s.left == 0 {
      finish(s)
      return false
    }
    if next <= c.written.last {
      waitForCredit(s, at: now)
      return false
    }
    return true
  }

  private mutating func finish(_ s: Subscription) {
    let session = s.session.id
    let ref = s.channel.ref
    remove(s)
    effects.append(.event(session, .readEnded(ref)))
  }

  /// Delivers unarchived messages; those without credit queue in the session, up to a bound.
  mutating func deliverUnarchived(
    _ delivery: Delivery, from publisher: Session, _ c: Channel, at now: Now
  ) {
    for s in c.subscriptions where s.session !== publisher && s.state != .ended {
      if s.queue.isEmpty, hasCredit(s.session, delivery.frame.count) {
        hand(delivery, to: s)
        s.left &-= 1
        if s.left == 0 { finish(s) }
        continue
      }
      s.queue.append(delivery)
      s.session.queuedBytes += delivery.frame.count
      if s.session.queuedBytes > settings.unarchivedQueueBytes {
        effects.append(.note(.subscriberDropped(c.ref, s.session.id)))
        end(s.session, Fault(.stalled))
      } else if s.state == .live {
        waitForCredit(s, at: now)
      }
    }
  }

  // MARK: cursors

  /// Bytes of delivered frames that have left.
  public mutating func receiveCredit(_ id: SessionID, bytes: Int, at now: Now) {
    guard let session = session(id) else { return }
    session.outstanding = max(0, session.outstanding - bytes)
    session.quietSince = now.monotonic
    var turns = session.waiting.count
    while turns > 0, !session.closed, let s = session.waiting.first {
      turns -= 1
      session.waiting.removeFirst()
      guard s.state == .credit else { continue }
      pump(s, at: now)
      // The session is out of credit again: its other cursors have none either.
      if s.state == .credit { break }
    }
  }

  /// Delivers what a cursor can get now, and leaves it in the state that says what it waits for.
  mutating func pump(_ s: Subscription, at now: Now) {
    guard s.channel.ref.archived else {
      pumpQueue(s, at: now)
      return
    }
    let c = s.channel
    while s.state != .ended {
      s.next = c.losses.behind(s.next)
      if s.left == 0 || s.next > s.until { return finish(s) }
      if s.next > c.written.last { return becomeLive(s) }
      if s.next <= s.paceUntil, s.paceLeft == 0 { return pace(s, at: now) }
      let delivery: Delivery
      if let first = s.buffer.first {
        if first.sequence < s.next {
          dropBuffered(s)
          continue
        }
        delivery = first
      } else if s.next >= c.tailFirst {
        c.tailUsed = true
        let message = c.tail[s.next]
        if message.publisher == s.session.id {
          s.next += 1
          continue
        }
        delivery = message
      } else {
        return readOn(s)
      }
      if s.state != .live, s.isOwn(delivery.sequence) {
        s.next += 1
        continue
      }
      guard hasCredit(s.session, delivery.frame.count) else { return waitForCredit(s, at: now) }
      if !s.buffer.isEmpty { dropBuffered(s) }
      s.next = delivery.sequence + 1
      s.left &-= 1
      if delivery.sequence <= s.paceUntil { s.paceLeft -= 1 }
      hand(delivery, to: s)
    }
  }

  private mutating func dropBuffered(_ s: Subscription) {
    let bytes = s.buffer.removeFirst().frame.count
    s.bufferBytes -= bytes
    counters.bufferBytes -= bytes
  }

  private mutating func pumpQueue(_ s: Subscription, at now: Now) {
    if s.until != .max { return finish(s) }
    while let delivery = s.queue.first {
      guard hasCredit(s.session, delivery.frame.count) else { return waitForCredit(s, at: now) }
      s.queue.removeFirst()
      s.session.queuedBytes -= delivery.frame.count
      hand(delivery, to: s)
      s.left &-= 1
      if s.left == 0 { return finish(s) }
    }
    becomeLive(s)
  }

  private mutating func pace(_ s: Subscription, at now: Now) {
    fallBehind(s, .pacing)
    timers.set(now.monotonic + settings.replayInterval, .pace(s))
  }

  /// The next interval of a paced replay.
  mutating func receivePace(_ s: Subscription, at now: Now) {
    guard s.state == .pacing else { return }
    s.paceLeft = settings.replayBurst
    pump(s, at: now)
  }

  /// Reads on from the archive, as the cursor is beyond the tail.
  private mutating func readOn(_ s: Subscription) {
    fallBehind(s, .reading)
    if !s.slow {
      s.slow = true
      effects.append(
        .note(
          .slowSubscriber(
            s.channel.ref, s.session.id, behind: s.channel.written.last + 1 - s.next)))
    }
    let ticket = ticket()
    lookups[ticket] = .cursor(s)
    s.channel.lookups += 1
    counters.reads += 1
    effects.append(
      .read(ticket: ticket, s.channel.ref, from: s.next, limitBytes: settings.readBytes))
  }

  /// Answers `.read`.
  public mutating func receiveRecords(ticket: UInt64, rows: [Row], at now: Now) {
    guard let lookup = lookups.removeValue(forKey: ticket) else { return }
    switch lookup {
    case .cursor(let s):
      s.channel.lookups -= 1
      if s.state == .reading { take(rows, into: s, at: now) }
    case .retention(let c):
      c.lookups -= 1
      decide(rows, c, at: now)
    case .producer, .retry, .group: invariantFailure("records for a read of a row")
    }
  }

  private mutating func take(_ rows: [Row], into s: Subscription, at now: Now) {
    let c = s.channel
    var expected = s.next
    let written = c.written.last
    var buffered = 0
    for row in rows {
      let before = (expected: expected, buffered: buffered, count: s.buffer.count)
      do throws(RecordError) {
        let header = try RecordReader.read(row, channel: c.ref.id) { sequence, m in
          guard sequence == expected, sequence <= written else { return }
          expected += 1
          buffered += m.frame.count
          s.buffer.append(
            Delivery(
              sequence: sequence, frame: m.frame, type: m.type, mls: m.mls, epoch: m.epoch,
              generation: m.generation, producer: m.producer, producerSequence: m.producerSequence,
              wall: .zero, hasSuffix: m.hasSuffix))
        }
        stampBuffered(s, header)
        if !c.shelf.voids.isEmpty { hideBuffered(s, header) }
        if header.first > expected { break }
      } catch {
        // Messages of the records before this one are good. All of this record is dropped, as when
        // it does not follow the one before.
        while s.buffer.count > before.count { _ = s.buffer.removeLast() }
        expected = before.expected
        buffered = before.buffered
        if expected == s.next { return damaged(s, at: RecordKey.parse(row.key)?.first ?? s.next) }
        break
      }
    }
    s.bufferBytes += buffered
    counters.bufferBytes += buffered
    if expected == s.next { return damaged(s, at: s.next) }
    pump(s, at: now)
  }

  /// Gives the messages just read the wall clock of their record.
  private func stampBuffered(_ s: Subscription, _ header: RecordHeader) {
    var i = s.buffer.count - 1
    while i >= 0, s.buffer[i].sequence >= header.first {
      s.buffer[i].wall = header.wall
      i -= 1
    }
  }

  /// Takes void commits out of the messages just read.
  private func hideBuffered(_ s: Subscription, _ header: RecordHeader) {
    var i = s.buffer.count - 1
    while i >= 0, s.buffer[i].sequence >= header.first {
      if s.buffer[i].mls == .commit, s.channel.shelf.void(at: s.buffer[i].sequence) != nil {
        s.buffer[i] = hidden(s.buffer[i], s.channel)
      }
      i -= 1
    }
  }

  /// Ends a subscriber whose next record is missing: dropped by retention, or damaged. A gap is
  /// never passed over.
  private mutating func damaged(_ s: Subscription, at sequence: UInt64) {
    if s.next < s.channel.sealed.oldest {
      effects.append(.note(.subscriberDropped(s.channel.ref, s.session.id)))
      end(s.session, Fault(.retentionPassed))
      return
    }
    effects.append(.note(.damagedRecord(s.channel.ref, sequence: sequence)))
    end(s.session, Fault(.damaged, "\(s.channel.ref.name) at \(sequence)"))
  }
}
