public import Base

/// The first message of each end when a connection opens.
public struct LinkHello: Hashable, Sendable {
  public var node: NodeID
  /// The incarnation of the process: a later process of the node has forgotten what this one was told.
  public var incarnation: UInt64
  /// Counts how often this process began anew with this peer; in each link epoch numbers start at 1.
  public var epoch: UInt64
  public var versions: ClosedRange<UInt32>
  /// The peer's incarnation and link epoch whose messages this end has, and the last number it has of them.
  public var heardIncarnation: UInt64
  public var heardEpoch: UInt64
  public var received: UInt64

  public init(
    node: NodeID, incarnation: UInt64, epoch: UInt64, versions: ClosedRange<UInt32>,
    heardIncarnation: UInt64, heardEpoch: UInt64, received: UInt64
  ) {
    self.node = node
    self.incarnation = incarnation
    self.epoch = epoch
    self.versions = versions
    self.heardIncarnation = heardIncarnation
    self.heardEpoch = heardEpoch
    self.received = received
  }
}

/// Why a connection is of no use.
public enum LinkRefusal: Hashable, Sendable {
  /// Its certificate, or its hello, names another node than the one expected.
  case otherNode(NodeID)
  /// No version that both speak.
  case versions(theirs: ClosedRange<UInt32>)
  /// The peer sent no hello in time.
  case silent
  /// The peer acknowledges messages that were never sent, or leaves some out.
  case broken
}

/// An order to the host; orders are carried out in the order given.
public enum LinkEffect<Item: Sendable>: Sendable {
  case connect
  case hello(LinkHello)
  case send(sequence: UInt64, Item)
  case acknowledge(UInt64)
  /// A message of the peer, each once and in order.
  case deliver(Item)
  case disconnect(LinkRefusal?)
  /// Messages go through, in this version. Given again for every connection.
  case up(version: UInt32)
  case down
  /// One end has forgotten the other: the peer is another process, or one of both had given the other up. Agreements between
  /// them are void; messages that the peer has not confirmed come back, oldest first, for the host to send again those that
  /// still matter. Comes before `up`.
  case forgotten([Item])
  /// The peer is out of reach for too long. Messages that it has not confirmed come back; it may have got some of them.
  case unreachable([Item])
  /// The queue is full enough that senders should wait, or has room again.
  case congested(Bool)
  /// Call `receiveTick` at this time, if no other is asked for meanwhile.
  case wake(at: Instant)
}

/// One end of the link between two nodes: messages arrive once, in order, over as many connections as it takes, while both
/// processes live and are out of each other's reach for less than `timeout`.
///
/// No I/O, no clock. The end with the smaller node id connects. Each message has a number and is kept until the peer confirms
/// it; a new connection begins with a hello that names the last message received, and goes on after it.
public struct LinkSession<Item: Sendable>: Sendable {
  public struct Settings: Sendable {
    /// Bytes kept until the peer confirms them; more are refused.
    public var queueBytes = Limits.linkQueueBytes
    public var queueItems = Limits.linkQueueItems
    /// When the peer is out of reach for so long, waiting messages come back.
    public var timeout = Interval.milliseconds(Limits.linkTimeoutMilliseconds)
    /// First wait before connecting again, doubled up to the last.
    public var firstRetry = Interval.milliseconds(Limits.linkFirstRetryMilliseconds)
    public var lastRetry = Interval.milliseconds(Limits.linkLastRetryMilliseconds)
    /// How long a connection may take to say hello.
    public var greeting = Interval.milliseconds(Limits.linkGreetingMilliseconds)
    public var versions: ClosedRange<UInt32> = 1...1
    public init() {}
  }

  public enum State: Hashable, Sendable {
    case down, connecting, greeting
    case up(version: UInt32)
  }

  public let me: NodeID
  public let peer: NodeID
  public let incarnation: UInt64
  public let settings: Settings
  public private(set) var state = State.down
  @inlinable public var counts: LinkCounts { tally }
  /// Bytes not confirmed.
  @inlinable public var queuedBytes: Int { heldBytes }

  // The path of a message is inlinable, so that it is specialised for the user's `Item`: as generic code it looks metadata up
  // for each message, a tenth of the cost of a crossing (`perf` under `bench cluster`).
  @usableFromInline struct Entry: Sendable {
    @usableFromInline var item: Item
    @usableFromInline var bytes: Int
    @inlinable init(item: Item, bytes: Int) {
      self.item = item
      self.bytes = bytes
    }
  }
  @usableFromInline var tally = LinkCounts()
  @usableFromInline var heldBytes = 0
  private var epoch: UInt64 = 1
  /// Messages that the peer has not confirmed; the first has number `confirmed + 1`.
  @usableFromInline var queue: [Entry] = []
  @usableFromInline var head = 0
  @usableFromInline var confirmed: UInt64 = 0
  /// The last number sent on the present connection.
  @usableFromInline var sent: UInt64 = 0
  private var theirs: (incarnation: UInt64, epoch: UInt64)?
  @usableFromInline var received: UInt64 = 0
  @usableFromInline var acknowledged: UInt64 = 0
  private var downSince: Instant
  @usableFromInline var gaveUp = false
  @usableFromInline var isCongested = false
  private var retryAt: Instant
  private var tries = 0
  private var greetingBy = Instant.distantFuture
  private var askedFor = Instant.distantFuture

  /// `incarnation`: larger than that of any earlier process of this node.
  public init(
    me: NodeID, peer: NodeID, incarnation: UInt64, settings: Settings = Settings(), at now: Instant,
    into effects: inout [LinkEffect<Item>]
  ) {
    invariant(me != peer && me != .none && peer != .none, "a link joins two nodes")
    self.me = me
    self.peer = peer
    self.incarnation = incarnation
    self.settings = settings
    downSince = now
    retryAt = now
    connectIfDue(now, &effects)
    schedule(&effects)
  }

  /// This end connects; the other waits.
  public var connects: Bool { me < peer }
  @inlinable public var isUp: Bool { if case .up = state { true } else { false } }
  @inlinable var end: UInt64 { confirmed &+ UInt64(queue.count - head) }

  // MARK: sending

  public enum Admission: Hashable, Sendable { case taken, full, unreachable }

  /// Takes a message over. `full`: the queue has no room. `unreachable`: the peer is out of reach for longer than `timeout`.
  /// `isEssential`: a message that cannot be refused without breaking an agreement between the ends; there is four times the
  /// room for those.
  @inlinable public mutating func enqueue(
    _ item: Item, bytes: Int, isEssential: Bool = false, into effects: inout [LinkEffect<Item>]
  ) -> Admission {
    if gaveUp { return .unreachable }
    let space = isEssential ? 4 : 1
    guard queuedBytes + bytes <= settings.queueBytes * space,
      queue.count - head < settings.queueItems * space
    else {
      tally.refused += 1
      return .full
    }
    queue.append(Entry(item: item, bytes: bytes))
    heldBytes += bytes
    if isUp {
      sent = end
      effects.append(.send(sequence: sent, item))
    }
    judge(&effects)
    return .taken
  }

  @inlinable mutating func judge(_ effects: inout [LinkEffect<Item>]) {
    let isFull =
      queuedBytes > settings.queueBytes / (isCongested ? 4 : 2)
      || queue.count - head > settings.queueItems / (isCongested ? 4 : 2)
    guard isFull != isCongested else { return }
    isCongested = isFull
    effects.append(.congested(isFull))
  }

  // MARK: connections

  /// A connection to the peer stands, whichever end made it. An earlier connection is over.
  public mutating func receiveConnected(at now: Instant, into effects: inout [LinkEffect<Item>]) {
    lose(at: now, &effects)
    state = .greeting
    greetingBy = now + settings.greeting
    effects.append(.hello(hello))
    schedule(&effects)
  }

  /// - Parameter heard: when the last word came over the connection, if that is known. The peer is out of reach since
  ///   then: a connection over which nothing comes may be missed late, and what waits has waited all that time.
  public mutating func receiveDisconnected(
    at now: Instant, heard: Instant? = nil, into effects: inout [LinkEffect<Item>]
  ) {
    lose(at: min(heard ?? now, now), &effects)
    retryLater(now)
    schedule(&effects)
  }

  private var hello: LinkHello {
    LinkHello(
      node: me, incarnation: incarnation, epoch: epoch, versions: settings.versions,
      heardIncarnation: theirs?.incarnation ?? 0, heardEpoch: theirs?.epoch ?? 0, received: received
    )
  }

  private mutating func lose(at since: Instant, _ effects: inout [LinkEffect<Item>]) {
    let wasUp = isUp
    state = .down
    greetingBy = .distantFuture
    sent = confirmed
    if wasUp {
      downSince = since
      tally.lost += 1
      effects.append(.down)
    }
  }

  private mutating func retryLater(_ now: Instant) {
    let wait = min(
      settings.lastRetry.nanoseconds, settings.firstRetry.nanoseconds << min(tries, 16))
    tries += 1
    // Nodes that lost the same peer at once do not come back at once: a quarter of the wait is their own.
    let own = (me.value ^ peer.value &* 0x9e37_79b9_7f4a_7c15 ^ UInt64(tries)) % 1_024
    retryAt = now + Interval(nanoseconds: wait - wait / 4 + wait / 4 * Int64(own) / 1_024)
  }

  @usableFromInline mutating func refuse(
    _ why: LinkRefusal, at now: Instant, _ effects: inout [LinkEffect<Item>]
  ) {
    tally.refusals += 1
    effects.append(.disconnect(why))
    lose(at: now, &effects)
    retryLater(now)
    schedule(&effects)
  }

  // MARK: receiving

  public mutating func receive(
    _ hello: LinkHello, at now: Instant, into effects: inout [LinkEffect<Item>]
  ) {
    guard state == .greeting else { return refuse(.broken, at: now, &effects) }
    guard hello.node == peer else { return refuse(.otherNode(hello.node), at: now, &effects) }
    let version = min(settings.versions.upperBound, hello.versions.upperBound)
    guard settings.versions.contains(version), hello.versions.contains(version) else {
      return refuse(.versions(theirs: hello.versions), at: now, &effects)
    }
    // Another process than the last has no message of this one yet, though it may know this one's incarnation from a connection
    // that failed.
    let isOther = theirs?.incarnation != hello.incarnation
    let knowsMe =
      !isOther && hello.heardIncarnation == incarnation && hello.heardEpoch == epoch
    if knowsMe {
      guard hello.received >= confirmed, hello.received <= end else {
        return refuse(.broken, at: now, &effects)
      }
      confirm(hello.received)
    }
    // A process that sent messages had heard of this one; a process under the same name that has not is another: started from a
    // copy of its disk, say.
    let isClone = received > 0 && hello.heardIncarnation == 0
    let isNew = theirs.map { $0 != (hello.incarnation, hello.epoch) || isClone } ?? false
    if theirs == nil || isNew {
      theirs = (hello.incarnation, hello.epoch)
      received = 0
      acknowledged = 0
    }
    greetingBy = .distantFuture
    tries = 0
    let forgot = isNew || gaveUp || (!knowsMe && confirmed > 0)
    gaveUp = false
    if forgot {
      tally.resets += 1
      effects.append(.forgotten(takeQueue()))
    }
    // The peer has no message of this link epoch: numbers begin where it expects them to.
    if !knowsMe { confirmed = 0 }
    state = .up(version: version)
    tally.connections += 1
    effects.append(.up(version: version))
    var number = confirmed
    for entry in queue[head...] {
      number += 1
      effects.append(.send(sequence: number, entry.item))
    }
    sent = number
    judge(&effects)
    schedule(&effects)
  }

  /// Empties the queue; numbers go on after the last confirmed message.
  private mutating func takeQueue() -> [Item] {
    let items = queue[head...].map(\.item)
    queue = []
    head = 0
    heldBytes = 0
    return items
  }

  /// Takes a message. Repeated ones are dropped; one that leaves others out ends the connection.
  @inlinable public mutating func receive(
    sequence: UInt64, _ item: Item, at now: Instant, into effects: inout [LinkEffect<Item>]
  ) {
    guard isUp, sequence <= received + 1 else { return refuse(.broken, at: now, &effects) }
    guard sequence == received + 1 else {
      tally.repeated += 1
      return
    }
    received = sequence
    effects.append(.deliver(item))
  }

  /// Messages with numbers in a row.
  @inlinable public mutating func receive(
    first: UInt64, _ items: consuming [Item], at now: Instant,
    into effects: inout [LinkEffect<Item>]
  ) {
    var sequence = first
    // Taken out, not copied: a copy counts references.
    items.reverse()
    while let item = items.popLast() {
      receive(sequence: sequence, item, at: now, into: &effects)
      guard isUp else { return }
      sequence &+= 1
    }
  }

  @inlinable public mutating func receive(
    acknowledged upTo: UInt64, at now: Instant, into effects: inout [LinkEffect<Item>]
  ) {
    guard isUp, upTo <= sent else { return refuse(.broken, at: now, &effects) }
    confirm(upTo)
    judge(&effects)
  }

  @inlinable mutating func confirm(_ upTo: UInt64) {
    while confirmed < upTo, head < queue.count {
      heldBytes -= queue[head].bytes
      head += 1
      confirmed += 1
    }
    if head == queue.count {
      queue.removeAll(keepingCapacity: head <= 1_024)
      head = 0
    } else if head >= 64, head * 2 >= queue.count {
      queue.removeFirst(head)
      head = 0
    }
  }

  // MARK: time

  /// The host has handled all that was read: the messages are confirmed, once for all of them.
  /// `isDue` false: only if they are many.
  /// - Returns: false when something waits for a call that is due.
  @discardableResult
  @inlinable public mutating func endTurn(
    isDue: Bool = true, into effects: inout [LinkEffect<Item>]
  ) -> Bool {
    guard isUp, received > acknowledged else { return true }
    guard isDue || received - acknowledged >= Limits.linkConfirmItems else { return false }
    acknowledged = received
    effects.append(.acknowledge(received))
    return true
  }

  public mutating func receiveTick(at now: Instant, into effects: inout [LinkEffect<Item>]) {
    askedFor = .distantFuture
    let isTooLong = isWaitedFor && now - downSince >= settings.timeout
    // A hello on its way must stay true: its connection ends before the peer is given up.
    if state == .greeting, isTooLong || now >= greetingBy { refuse(.silent, at: now, &effects) }
    if isTooLong { giveUp(&effects) }
    connectIfDue(now, &effects)
    schedule(&effects)
  }

  /// Gives the peer up at once, as if it had been out of reach for too long: agreements with it are void.
  public mutating func abandon(at now: Instant, into effects: inout [LinkEffect<Item>]) {
    if state != .down {
      effects.append(.disconnect(nil))
      lose(at: now, &effects)
    }
    if !gaveUp { giveUp(&effects) }
    retryLater(now)
    schedule(&effects)
  }

  private mutating func giveUp(_ effects: inout [LinkEffect<Item>]) {
    gaveUp = true
    tally.gaveUp += 1
    // Some messages may have arrived: a new link epoch begins, so that no number is used twice in one.
    epoch += 1
    confirmed = 0
    sent = 0
    effects.append(.unreachable(takeQueue()))
    judge(&effects)
  }

  /// Out of reach, and not given up yet.
  private var isWaitedFor: Bool { !gaveUp && !isUp }

  private mutating func connectIfDue(_ now: Instant, _ effects: inout [LinkEffect<Item>]) {
    guard connects, state == .down, now >= retryAt else { return }
    state = .connecting
    effects.append(.connect)
  }

  private mutating func schedule(_ effects: inout [LinkEffect<Item>]) {
    var at = greetingBy
    if connects, state == .down { at = min(at, retryAt) }
    if isWaitedFor { at = min(at, downSince + settings.timeout) }
    guard at < askedFor else { return }
    askedFor = at
    effects.append(.wake(at: at))
  }
}

/// Counted since the process began.
public struct LinkCounts: Hashable, Sendable {
  public init() {}
  public var connections = 0
  public var lost = 0
  public var refusals = 0
  /// Messages that came twice: the confirmation of the first was lost.
  public var repeated = 0
  /// Messages refused because the queue was full.
  public var refused = 0
  /// Times that one end had forgotten the other.
  public var resets = 0
  public var gaveUp = 0
}
