public import Base
public import TrustMessages

/// The peers' long polls that wait at this node, one of each peer, and the wake-ups of peers that have none. `LongPoll` is the
/// peers' side.
///
/// A peer cannot tell a connection that has died in silence from a quiet one, and would miss a revocation until its timeout. This
/// side can tell: each answer is followed by the next request. If that stays out, a *wake-up* on a new connection has the peer
/// poll again. So does a node that has just got the peers' accounts, as their requests may wait at a node that is gone. An idle
/// pair therefore needs no heartbeat, which proxies would buffer. Times are monotonic.
public struct HeldPolls<Reply> {
  /// Longer than a peer's pause between two requests, and short enough for a revocation to arrive within 5 s.
  static var wakeUpDelay: Interval { .milliseconds(1_500) }
  /// By then every request of the peer has timed out.
  static var wakeUpPeriod: Interval { .seconds(40) }

  public struct Poll {
    public let peer: String
    public let query: TrustCatalogQuery
    public let since: Instant
    public let reply: Reply
    /// Set by `hold`. No two polls have the same.
    public fileprivate(set) var id: UInt64 = 0

    public init(of peer: String, _ query: TrustCatalogQuery, since: Instant, reply: Reply) {
      self.peer = peer
      self.query = query
      self.since = since
      self.reply = reply
    }

    /// Whether this page is to be sent: it has a change of exports or policies, or the wait is over.
    public func isEnded(by page: TrustCatalogPage, at now: Instant) -> Bool {
      page.cursor != query.since || page.policies.map { $0.cursor != query.policies } == true
        || now - since >= .seconds(Int64(query.waitSeconds ?? 0))
    }
  }

  public struct WakeUp: Sendable {
    public let card: TrustCard
    /// The number of earlier tries, which chooses among the card's URLs.
    public let attempt: Int
    fileprivate let due: Instant
  }

  private enum Status {
    case waiting(Poll)
    /// The peer's next request has not come. It is woken from `due` on.
    case expected(due: Instant, attempts: Int)
    /// The peer does not wait.
    case polling
  }

  private var statuses: [String: Status] = [:]
  /// The card of a removed peer stays until the peer is woken, so that it learns of its removal.
  private var cards: [String: TrustCard] = [:]
  private var lastID: UInt64 = 0

  public init() {}

  /// In no order.
  public var all: [Poll] { statuses.keys.compactMap { self[$0] } }

  public subscript(peer: String) -> Poll? {
    if case .waiting(let poll)? = statuses[peer] { poll } else { nil }
  }

  /// Returns the peer's earlier poll, which the peer has abandoned.
  public mutating func hold(_ poll: Poll) -> Poll? {
    let earlier: Poll? = self[poll.peer]
    var poll: Poll = poll
    lastID += 1
    poll.id = lastID
    statuses[poll.peer] = .waiting(poll)
    return earlier
  }

  /// Precedes each answer to a peer that may wait. Returns the poll that was held.
  public mutating func release(_ peer: String, at now: Instant) -> Poll? {
    let held: Poll? = self[peer]
    statuses[peer] = .expected(due: now + Self.wakeUpDelay, attempts: 0)
    return held
  }

  /// This node no longer answers for the peers. Returns the polls that were held.
  public mutating func releaseAll() -> [Poll] {
    let held: [Poll] = all
    statuses = [:]
    cards = [:]
    return held
  }

  /// Returns the wake-ups to send. Once a second, with the cards of all peers.
  public mutating func wakeUps(among peers: [TrustCard], at now: Instant) -> [WakeUp] {
    for card in peers {
      let isNew: Bool = cards.updateValue(card, forKey: card.name) == nil
      if isNew, statuses[card.name] == nil {
        statuses[card.name] = .expected(due: now, attempts: 0)
      }
    }
    let present: Set<String> = Set(peers.map(\.name))
    var wakeUps: [WakeUp] = []
    for (peer, status) in statuses {
      switch status {
      case .expected(let due, let attempts) where now >= due:
        guard let card = cards[peer], now - due < Self.wakeUpPeriod else {
          statuses[peer] = .polling
          continue
        }
        statuses[peer] = .expected(due: due, attempts: attempts + 1)
        wakeUps.append(WakeUp(card: card, attempt: attempts, due: due))
      case .polling where !present.contains(peer):
        statuses[peer] = nil
        cards[peer] = nil
      default: break
      }
    }
    return wakeUps
  }

  /// The peer has got the wake-up, and makes plain polls until one is answered.
  public mutating func receiveDelivery(of wakeUp: WakeUp) {
    if case .expected(let due, _)? = statuses[wakeUp.card.name], due == wakeUp.due {
      statuses[wakeUp.card.name] = .polling
    }
  }
}
