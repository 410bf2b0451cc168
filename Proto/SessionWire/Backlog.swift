import Base
import ChannelMessages
import Codec

/// A request or a response that has not left whole.
final class WaitingMessage {
  enum State {
    /// An earlier message of its call or its group waits too.
    case behind
    case ready
    /// The message was sent or withdrawn.
    case gone
  }

  let attachment: UInt64
  let order: MessageOrder
  let weight: Weight
  fileprivate let cost: Int
  fileprivate(set) var bytes: Bytes
  fileprivate(set) var state: State = .behind
  fileprivate var isGrant: Bool
  fileprivate var isDeferred: Bool = false
  /// The offset of the first byte that has not left.
  var offset: Int = 0
  /// 0: no fragment has left.
  var transfer: UInt64 = 0

  init(_ bytes: Bytes, _ order: MessageOrder, on attachment: UInt64) {
    self.attachment = attachment
    self.order = order
    self.bytes = bytes
    weight = order.weight(size: bytes.count)
    isGrant = order.rule == .grants
    cost = bytes.count + SessionLimits.messageCost
  }
}

/// The waiting messages of one attachment. Decides which of them may leave, by the rules of `MessageOrder`.
final class Backlog {
  private enum Key: Hashable {
    case call(UInt64)
    case group(UInt64)
  }

  let attachment: UInt64
  /// The DETACH that follows the last message.
  var farewell: Bytes?
  /// The backlog is among the sender's turns.
  var hasTurn: Bool = false
  /// The cost of the messages. A withdrawn one keeps `messageCost`, as its record may stay in a line.
  private(set) var bytes: Int = 0
  private var count: Int = 0
  /// The messages of each call and group, in order. No line is empty or begins with a message that is gone.
  private var lines: [Key: Fifo<WaitingMessage>] = [:]
  /// The messages that no rule has been applied to: a barrier, and all behind it.
  private var arrivals = Fifo<WaitingMessage>()
  /// The ready messages that leave at once, and those that take turns under the window. Both may hold some that are gone.
  private var unpaced = Fifo<WaitingMessage>()
  private var paced = Fifo<WaitingMessage>()
  /// The number of LEASEs in the lines.
  private var grants: Int = 0
  /// The number of small pieces that take turns. Later ones join them, so that small calls keep their order.
  private(set) var deferredCount: Int = 0
  /// The message for which a CANCEL waits as a barrier.
  private var obstacle: WaitingMessage?

  init(of attachment: UInt64) { self.attachment = attachment }

  var isEmpty: Bool { count == 0 }

  func append(_ message: WaitingMessage) {
    count += 1
    bytes += message.cost
    arrivals.append(message)
  }

  /// Returns a message that may leave outside the window. `remove` or `deferToWindow` must follow.
  func nextUnpaced() -> WaitingMessage? {
    while true {
      while let message = unpaced.pop() {
        if message.state == .ready { return message }
      }
      guard let arrival = arrivals.first, admit(arrival) else { return nil }
      arrivals.pop()
    }
  }

  func deferToWindow(_ message: WaitingMessage) {
    message.isDeferred = true
    deferredCount += 1
    paced.append(message)
  }

  /// Returns the message whose turn it is under the window.
  func firstPaced() -> WaitingMessage? {
    while paced.first?.state == .gone { paced.pop() }
    return paced.first
  }

  func endTurn() { if let message = paced.pop() { paced.append(message) } }

  /// Forgets a message that has left.
  func remove(_ message: WaitingMessage) {
    retire(message)
    advanceLines(of: message)
  }

  /// Drops the messages of a call if all have this tag. Otherwise returns the last one with another tag.
  @discardableResult func withdraw(call: UInt64, tag: UInt64) -> WaitingMessage? {
    guard let line = lines[.call(call)] else { return nil }
    if let other = line.last(where: { $0.order.tag != tag }) { return other }
    for message in line { retire(message) }
    for message in line { advanceLines(of: message) }
    bytes += line.count * SessionLimits.messageCost
    return nil
  }

  /// Drops all messages. The backlog takes no further ones.
  func removeAll() {
    lines = [:]
    arrivals = Fifo()
    unpaced = Fifo()
    paced = Fifo()
    obstacle = nil
    count = 0
  }

  /// False: the message is a barrier.
  private func admit(_ message: WaitingMessage) -> Bool {
    let order: MessageOrder = message.order
    switch order.rule {
    case .follows, .grants:
      if message.isGrant { grants += 1 }
      lines[.call(order.call), default: Fifo()].append(message)
      if let group = order.group { lines[.group(group), default: Fifo()].append(message) }
      promote(message)
      return true
    case .passes: break
    case .revokes: voidGrant(of: order.call)
    case .cancels:
      if obstacle?.state ?? .gone == .gone { obstacle = withdraw(call: order.call, tag: order.tag) }
      guard obstacle == nil else { return false }
    case .awaitsGrants: guard grants == 0 else { return false }
    }
    message.state = .ready
    unpaced.append(message)
    return true
  }

  /// Turns a waiting LEASE into DATA, for which the worker returns the queue's credit and starts nothing. The first bytes may
  /// have left, but the last value of a protobuf field wins.
  private func voidGrant(of call: UInt64) {
    guard let message = lines[.call(call)]?.first, message.isGrant else { return }
    message.bytes = Bytes(message.bytes.array() + QueueResponse(kind: .data).encoded())
    message.isGrant = false
    grants -= 1
  }

  private func retire(_ message: WaitingMessage) {
    message.state = .gone
    message.bytes = .empty
    count -= 1
    bytes -= message.cost
    if message.isDeferred { deferredCount -= 1 }
    if message.isGrant { grants -= 1 }
  }

  private func advanceLines(of message: WaitingMessage) {
    advance(.call(message.order.call))
    if let group = message.order.group { advance(.group(group)) }
  }

  private func advance(_ key: Key) {
    while lines[key]?.first?.state == .gone { lines[key]?.pop() }
    if let next = lines[key]?.first { promote(next) } else { lines[key] = nil }
  }

  /// Makes a message ready if it is the first of its lines.
  private func promote(_ message: WaitingMessage) {
    guard message.state == .behind, lines[.call(message.order.call)]?.first === message else {
      return
    }
    if let group = message.order.group, lines[.group(group)]?.first !== message { return }
    message.state = .ready
    if message.weight == .bulk { paced.append(message) } else { unpaced.append(message) }
  }
}
