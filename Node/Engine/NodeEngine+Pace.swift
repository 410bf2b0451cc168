public import Base

/// The pace of replication that delays none of a slot's other writes.
///
/// A sender goes at the pace of the slowest working follower, so that either follower can complete a quorum at once.
/// Unacknowledged messages of all tenants share 64 MiB on each loop, and beyond that every publisher there is paused.
public struct LinkPace: Equatable, Sendable {
  /// The bytes of one writer that may be uncommitted; nil: any number.
  public let window: Int?
  /// Smaller writes pass a full window.
  private let leastBytes: Int
  /// The slots in which a working follower lags. All their writers wait.
  private let lagging: Set<UInt16>

  public init(window: Int? = nil, leastBytes: Int = 0, lagging: Set<UInt16> = []) {
    self.window = window
    self.leastBytes = leastBytes
    self.lagging = lagging
  }

  /// Returns the uncommitted bytes, its own included, above which a write has to wait; nil: it never has to.
  public func limit(forBytes bytes: Int, in slot: UInt16) -> Int? {
    if !lagging.isEmpty, bytes > 0, lagging.contains(slot) { return 0 }
    return bytes < leastBytes ? nil : window
  }
}

/// The publishes of one channel that wait in front of it, in their order.
struct PacedPublishes {
  /// `ticket` is set if the publish's own bytes are sent ahead.
  var items = Ring<(item: Item, principal: Principal, ticket: UInt64?)>()
  /// The highest number of each producer in `items`, so that a retry is not sent ahead again.
  var numbers: [UInt64: UInt64] = [:]
  /// The bytes of `Channel.pending` that count against the window.
  var pendingBytes = 0
}

// A slot commits its writes in order, so a large message on a slow link would hold up the slot's queues and other channels. It
// waits here instead, while its bytes travel to the followers. Its write then commits in one round trip.
extension NodeEngine {
  /// Returns whether the publish waits for the followers.
  mutating func pace(_ item: Item, _ principal: Principal, _ c: Channel) -> Bool {
    let p = item.publication
    let travels = exceedsWindow(p, c) && !isKnown(p, in: c)
    guard travels || !c.paced.items.isEmpty else { return false }
    var waitsFor: UInt64?
    if travels {
      let ticket = ticket()
      waitsFor = ticket
      sentAhead[ticket] = c
      effects.append(.sendAhead(ticket: ticket, c.ref, item.session.id, frame: p.frame))
    }
    c.paced.items.append((item, principal, waitsFor))
    if p.producer != 0 {
      c.paced.numbers[p.producer] = max(c.paced.numbers[p.producer] ?? 0, p.producerSequence)
    }
    return true
  }

  /// The queues pace their own logs.
  private func exceedsWindow(_ p: Publication, _ c: Channel) -> Bool {
    guard c.ref.archived, c.floor == nil,
      let limit = linkPace.limit(forBytes: p.frame.count, in: c.slot)
    else { return false }
    // A publish that waits behind another one is written with it.
    if !c.paced.items.isEmpty { return true }
    if c.pending.isEmpty { c.paced.pendingBytes = 0 }
    let written = Int(clamping: c.sealed.bytesEver &- c.written.bytesEver)
    guard written + c.paced.pendingBytes + p.cost <= limit else { return true }
    c.paced.pendingBytes += p.cost
    return false
  }

  private func isKnown(_ p: Publication, in c: Channel) -> Bool {
    if p.producer == 0 { return false }
    if p.producerSequence <= c.paced.numbers[p.producer] ?? 0 { return true }
    return switch c.producers.judge(p.producer, p.producerSequence) {
    case .same, .lookUp: true
    case .append, .unknown: false
    }
  }

  /// Answers `.sendAhead`. With a fault, the channel's waiting publishes are dropped and their streams end.
  public mutating func receiveSentAhead(ticket: UInt64, _ fault: Fault? = nil, at now: Now) {
    guard let c = sentAhead.removeValue(forKey: ticket) else { return }
    if let fault {
      for at in 0..<c.paced.items.count { end(c.paced.items[at].item.session, fault) }
    }
    drain(c, at: now)
  }

  /// Admits the channel's first waiting publish, if its bytes have arrived.
  mutating func admitPaced(_ c: Channel, at now: Now) -> Bool {
    guard let first = c.paced.items.first, first.ticket.flatMap({ sentAhead[$0] }) == nil else {
      return false
    }
    c.paced.items.removeFirst()
    if c.paced.items.isEmpty { c.paced.numbers = [:] }
    if hasRight(first.item, first.principal, c, at: now) { accept(first.item, c, at: now) }
    return true
  }
}
