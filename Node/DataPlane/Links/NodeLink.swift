import Engine
import Grpc
import Link
import LinkMail
package import NodeCore

/// The link to one other node, and the sessions of that node that use channels of this one. On loop 0 only.
package final class NodeLink {
  let index: Int
  let peer: NodeID
  /// True for the link of this node to itself: sessions whose channels have come home ask this way,
  /// and nothing leaves the process.
  let isOwn: Bool
  /// The peer's name, for logs.
  package internal(set) var name = ""
  /// Where to call it; nil: not known, or it is no peer any more.
  var endpoint: Endpoint?
  /// The peer belongs to the cluster, by the last word of `ClusterHost`.
  var isPeer = false
  /// nil: this node itself.
  var session: LinkSession<LinkMail>?
  var stream: LinkStream?
  var client: GrpcClient?
  /// Mail that waits for a slow connection, and has no sequence yet.
  var turns = MailTurns()
  var assembly = MailAssembly()
  /// The channels that this node has numbered for the peer, which accepts at most `Limits.linkChannels`.
  var introduced: [UInt32: (family: Family, name: String)] = [:]
  var flow = RecentFlow()
  /// Rises whenever the state shared with the peer became void.
  var generation: UInt32 = 0
  var near: NearProxies
  private let shards: Int
  /// The peer's proxies, by the index of their ids.
  private var proxies: [Proxy] = []
  /// The cost of what each shard has sent and the session has not yet put on its socket; `shards`
  /// figures for each proxy.
  private var owed: [Int] = []
  /// The sessions that got the last message from there, together and by loop.
  var crowd: (all: [SessionID], byLoop: [[SessionID]]) = ([], [])
  /// Answers for one session of the peer, gathered so far into one mail.
  var answers: AnswerRun?
  /// The protocol version that both ends speak; 0: not known yet. One process of the peer never
  /// changes it.
  var version: UInt32 = 0
  /// Channels, by the peer's numbers, for which a publish was refused because another node owns
  /// them: all publishes to them are refused until the peer introduces them anew.
  var refused: Set<UInt32> = []
  /// The publishes that this link was too full for, by the number of their channel.
  var retries = RetryFence<UInt32>()
  var isCongested = false
  /// Something came in this turn that is to be confirmed.
  var hasHeard = false
  /// Mail from the peer is not confirmed for now: a loop is behind with it.
  var isHeld = false
  /// Answers and confirmations, which can wait for a moment, have waited: they leave at the end of
  /// the turn.
  var isDue = true
  var isDueSoon = false
  /// The last sequence confirmed on this connection: said again when there is nothing else to say.
  var confirmed: UInt64 = 0
  /// When it came up or went down last.
  var since: Instant
  /// The last refusal logged: the same one again is not news.
  var refusal = ""
  var traffic = LinkTraffic()
  let facts = Guarded(LinkFacts())

  /// The host's notes on a proxy, beside its id.
  struct Proxy {
    /// Shards that have heard of it.
    var known: UInt64 = 0
    /// Reasons to read no further, as `Session.pause(by:)` has them.
    var pauses: UInt64 = 0
  }

  init(index: Int, shards: Int, peer: NodeID, isOwn: Bool, at now: Instant) {
    since = now
    self.index = index
    self.shards = shards
    self.peer = peer
    self.isOwn = isOwn
    near = NearProxies(loop: LinkHost.firstLoop + index)
  }

  // MARK: proxies

  /// `id`: of a proxy that is open.
  func with<R>(_ id: SessionID, _ body: (inout Proxy) -> R) -> R {
    reach(id)
    return body(&proxies[id.index])
  }

  @inline(__always) private func reach(_ id: SessionID) {
    while proxies.count <= id.index {
      proxies.append(Proxy())
      for _ in 0..<shards { owed.append(0) }
    }
  }

  /// `cost`: of what `shard` sends to a proxy that is open.
  @inline(__always) func owe(_ cost: Int, _ id: SessionID, to shard: Int) {
    reach(id)
    owed[id.index * shards + shard] &+= cost
  }

  /// Pays back what the session has put on its socket. `pay`: the part of it that each shard gets
  /// back.
  func returnCredit(_ bytes: Int, _ id: SessionID, _ pay: (_ shard: Int, _ bytes: Int) -> Void) {
    reach(id)
    var left = bytes
    for shard in 0..<shards where left > 0 {
      let at = id.index * shards + shard
      let paid = min(left, owed[at])
      if paid <= 0 { continue }
      owed[at] -= paid
      left -= paid
      pay(shard, paid)
    }
  }

  /// The proxy is closed. Returns the shards that know of it.
  func forget(_ id: SessionID) -> UInt64 {
    reach(id)
    for shard in 0..<shards { owed[id.index * shards + shard] = 0 }
    defer { proxies[id.index] = Proxy() }
    return proxies[id.index].known
  }
}

/// Answers to publishes of one session that have successive tokens and took successive sequences.
struct AnswerRun {
  let session: SessionID
  let channel: UInt32
  let token: UInt64
  let sequence: UInt64
  /// No caller waits for these answers, only the memory of what was published; and a second copy
  /// would be noticed.
  let isQuiet: Bool
  var count: UInt32 = 1

  /// Adds an answer if it is the next of the run; false: it is not.
  mutating func accepts(
    _ session: SessionID, _ channel: UInt32, token: UInt64, sequence: UInt64
  ) -> Bool {
    guard session == self.session, channel == self.channel,
      token == self.token &+ UInt64(count),
      sequence == self.sequence &+ UInt64(count),
      count < Limits.linkAnswers
    else { return false }
    count += 1
    return true
  }
}

/// Counts of one link since the process began.
struct LinkTraffic: Sendable {
  var framesSent = 0
  var bytesSent = 0
  var framesReceived = 0
  var bytesReceived = 0
  /// Messages sent for sessions over there, and the sessions they were for.
  var messagesSent = 0
  var deliveriesSent = 0
  /// Connections that ended because of what came over them.
  var malformed = 0
  /// Mail without a receiver here: its session has ended, or the peer breaks the rules.
  var stray = 0
  /// Publishes refused because the link was full.
  var refused = 0
}

/// A link as metrics and inspection show it.
package struct LinkFacts: Sendable {
  package var node = NodeID.none
  var name = ""
  package var isUp = false
  /// The time when `state` changed last.
  package var since = Instant.zero
  /// `down`, `connecting`, `greeting`, `up`.
  var state = "down"
  /// The protocol version that both ends speak; 0 while the link is not up.
  var version: UInt32 = 0
  /// Bytes the peer has not confirmed.
  var queuedBytes = 0
  /// Bytes on their way into the connection.
  var outputBytes = 0
  /// Sessions of the peer that use channels here.
  var proxies = 0
  package var isCongested = false
  package var flow = RecentFlow()
  var counts = LinkCounts()
  var traffic = LinkTraffic()
}
