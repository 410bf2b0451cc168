import ChannelMessages
import Codec
import NodeCore
import SessionWire

/// Holds pieces in front of a queue while their bytes travel to the followers.
///
/// Every answer of a queue waits for all earlier entries, so a large entry on a slow link would hold up renewals and other
/// calls. To a client the gate is a part of the way to the queue: requests pass pieces by the rules of `MessageOrder`.
///
/// The sender gets no `STORED` meanwhile, so its own window stops it. Waiting pieces count as their tenant's payloads in
/// flight. The renewals of an agent without a session, such as one of 0.3.0, wait behind its own pieces.
struct PieceGate {
  enum Effect: Equatable {
    case deliver(QueueRequest, from: UInt64)
    /// The piece with this token will not be written.
    case recall(UInt64)
  }

  private enum Key: Hashable {
    case call(UInt64)
    case group(UInt64)
  }

  private struct Held {
    let request: QueueRequest
    let keys: [Key]
    let cost: Int
    /// Set if the request's piece is sent ahead.
    let token: UInt64?
  }

  /// The requests of one client. The first has a piece that is under way.
  private struct Line {
    var requests = Fifo<Held>()
    /// The number of requests with each key. No value is 0.
    var keys: [Key: Int] = [:]
    var bytes: Int = 0
  }

  /// A client with more bytes ignores its window. The queue then gets all its requests, and closes the stream.
  private static let clientBytes: Int = 4 * Limits.queueStreamWindow

  var effects: [Effect] = []
  private(set) var bytes: Int = 0
  private var lines: [UInt64: Line] = [:]
  private var underWay: Set<UInt64> = []
  /// The uncommitted pieces that were not sent ahead, and the sum of their bytes.
  private var passed = Fifo<(sequence: UInt64, bytes: Int)>()
  private var passedBytes: Int = 0

  var isEmpty: Bool { lines.isEmpty }

  /// Whether a request stays behind the held ones of its client. `isOfSession`: the client expects requests to pass pieces.
  mutating func mustFollow(_ request: QueueRequest, from client: UInt64, isOfSession: Bool) -> Bool
  {
    guard lines[client] != nil else { return false }
    guard isOfSession else { return true }
    let keys: [Key] = Self.keys(of: request)
    guard keys.contains(where: { lines[client]!.keys[$0] != nil }) else { return false }
    guard request.kind == .cancel else { return true }
    withdraw(keys[0], tag: request.tag, of: client)
    return false
  }

  /// Whether the links can carry a piece without delaying later entries. `uncommitted`: the sequences that wait in the log.
  mutating func admit(pieceBytes: Int, window: Int, uncommitted: Range<UInt64>) -> Bool {
    while let first = passed.first, !uncommitted.contains(first.sequence) {
      passed.pop()
      passedBytes -= first.bytes
    }
    guard passedBytes + pieceBytes <= window else { return false }
    passed.append((uncommitted.upperBound, pieceBytes))
    passedBytes += pieceBytes
    return true
  }

  /// `token`: the request's piece is sent ahead, and `receiveArrival` follows.
  mutating func hold(_ request: QueueRequest, from client: UInt64, token: UInt64?) {
    if let token { underWay.insert(token) }
    let cost: Int = Limits.queuePieceCost + request.encodedSize
    append(
      Held(request: request, keys: Self.keys(of: request), cost: cost, token: token), of: client)
    if lines[client]!.bytes > Self.clientBytes { flush(client) }
  }

  mutating func receiveArrival(of token: UInt64, from client: UInt64) {
    underWay.remove(token)
    advance(client)
  }

  /// Drops the requests of a stream that has ended. Its client repeats them, as they have no answer.
  mutating func remove(_ client: UInt64) {
    while let held = pop(client) { recall(held) }
  }

  mutating func removeAll() {
    for client in lines.keys.sorted() { remove(client) }
  }

  /// Drops a cancelled submission. No renewal may pass a CANCEL, so the call's other requests go to the queue at once.
  private mutating func withdraw(_ call: Key, tag: UInt64, of client: UInt64) {
    if lines[client]!.requests.contains(where: { $0.keys.contains(call) && $0.request.tag != tag })
    {
      return flush(client)
    }
    for _ in 0..<lines[client]!.requests.count {
      let held: Held = pop(client)!
      if held.keys.contains(call) { recall(held) } else { append(held, of: client) }
    }
    advance(client)
  }

  private mutating func advance(_ client: UInt64) {
    while let first = lines[client]?.requests.first, first.token.map(underWay.contains) != true {
      effects.append(.deliver(first.request, from: client))
      pop(client)
    }
  }

  private mutating func flush(_ client: UInt64) {
    while let held = pop(client) {
      recall(held)
      effects.append(.deliver(held.request, from: client))
    }
  }

  private mutating func recall(_ held: Held) {
    if let token = held.token, underWay.remove(token) != nil { effects.append(.recall(token)) }
  }

  private mutating func append(_ held: Held, of client: UInt64) {
    lines[client, default: Line()].requests.append(held)
    for key in held.keys { lines[client]!.keys[key, default: 0] += 1 }
    lines[client]!.bytes += held.cost
    bytes += held.cost
  }

  @discardableResult private mutating func pop(_ client: UInt64) -> Held? {
    guard let held = lines[client]?.requests.pop() else { return nil }
    for key in held.keys {
      let rest: Int = lines[client]!.keys[key]! - 1
      lines[client]!.keys[key] = rest > 0 ? rest : nil
    }
    lines[client]!.bytes -= held.cost
    bytes -= held.cost
    if lines[client]!.requests.isEmpty { lines[client] = nil }
    return held
  }

  private static func keys(of request: QueueRequest) -> [Key] {
    let order = MessageOrder(request)
    if order.passesAll { return [] }
    return [.call(order.call)] + (order.group.map { [.group($0)] } ?? [])
  }
}
