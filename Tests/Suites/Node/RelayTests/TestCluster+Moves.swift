import Base
import ChannelMessages
import Codec
import Digest
import Grpc
import Loop
import Report
import Testing

@testable import ControlPlane
@testable import NodeCore
@testable import Relay
@testable import ReplicationHost
@testable import Ring

/// Slots that a test moves one by one.
extension TestCluster {
  /// Nodes that accept every stream. `more`: arguments of every node. `copies`: nodes keep replicas of each other's slots.
  static func moving(
    _ count: Int = 3, _ more: [String] = [], copies: Bool = false, seams: NodeSeams = NodeSeams()
  ) throws -> TestCluster {
    let settings = ["--auth", "open"] + more + (copies ? [] : ["--set", "cluster.copies=false"])
    let cluster = try TestCluster(count, settings, seams: seams)
    // Tests count their own moves, and the joins may have needed some.
    for moves in cluster.nodes.compactMap(\.cluster?.moves) {
      moves.loop.call { moves.facts.value = SlotMovesFacts() }
    }
    return cluster
  }

  var map: RingMap { nodes[0].cluster!.map.value }

  func slot(_ channel: String) -> UInt16 {
    ChannelID(family: .skytale, name: channel).slot
  }

  func place(of slot: UInt16) -> Int { Int(map.owner(of: slot).value) - 1 }

  /// A channel of which this node is the owner now.
  func channel(at place: Int, _ prefix: String) -> String {
    (0...).lazy.map { "acme/t/\(prefix)\($0)" }.first { self.place(of: self.slot($0)) == place }!
  }

  /// Has the map ask for moves, as a plan that is applied does: each slot to the node at a place.
  func ask(_ wanted: [(slot: UInt16, to: Int)]) throws {
    try change { map in
      for (slot, to) in wanted {
        let next = NodeID(UInt64(to + 1))
        let now = map.placement(of: slot)
        if now.owner == next { continue }
        let followers = ([now.owner] + now.followers).filter { $0 != next }
        map.moves[slot] = RingMove(
          target: Placement(owner: next, followers: Array(followers.prefix(map.replicas - 1))),
          attempt: map.revision)
      }
    }
  }

  /// The operator has thought better of it: the slots stay.
  func revert(_ slots: [UInt16]) throws {
    try change { map in for slot in slots { map.moves[slot] = nil } }
  }

  /// The operator gives a node up: what it owned goes to where it was on its way, or to the first node, by force.
  /// `waits`: until the first node goes by that map.
  func lose(_ place: Int, waits: Bool = true) throws {
    try change(waits: waits) { map in
      let gone = NodeID(UInt64(place + 1))
      for slot in 0..<UInt16(map.slotCount) where map.owner(of: slot) == gone {
        let next = map.moves[slot]?.target.owner ?? NodeID(1)
        map.moves[slot] = nil
        map.set(Placement(owner: next, followers: []), of: Int(slot))
        map.epochs[Int(slot)] += 1
      }
      for at in map.nodes.indices where map.nodes[at].id == gone { map.nodes[at].state = .gone }
    }
  }

  /// As if a node had not heard of the map in which the slot was a third one's: it is the second next owner's at once.
  func skip(_ slot: UInt16, to place: Int) throws {
    try change { map in
      map.moves[slot] = nil
      map.set(Placement(owner: NodeID(UInt64(place + 1)), followers: []), of: Int(slot))
      map.epochs[Int(slot)] += 2
    }
  }

  private func change(waits: Bool = true, _ work: @escaping @Sendable (inout RingMap) -> Void)
    throws
  {
    let answer = Handoff<Result<Void, Fault>>()
    let cluster = nodes[0].cluster!
    cluster.loop.post {
      cluster.keeper!.change({ draft throws(Fault) in
        var map = draft.ledger.current
        map.revision += 1
        work(&map)
        draft.ledger.receive(map)
      }) { result in answer.put(result.map { _ in () }) }
    }
    guard case .element(let result) = answer.take(timeout: .seconds(10)) else {
      throw Fault(.deadlineExceeded)
    }
    try result.get()
    if !waits { return }
    try until("the map is on disk") {
      cluster.loop.call { cluster.map.value.revision >= cluster.maps.newest.revision } ?? true
    }
  }

  /// Until each of them is where it was asked to be, and serves there.
  func moved(_ wanted: [(slot: UInt16, to: Int)]) throws {
    try until("\(wanted.count) slots moved", seconds: 60) {
      wanted.allSatisfy { self.place(of: $0.slot) == $0.to } && isIdle
    }
  }

  /// Has slots leave this node slowly enough to be met on the way.
  func slow(_ place: Int) {
    let moves = nodes[place].cluster!.moves!
    moves.loop.call { moves.bytesPerSecond = 2 << 20 }
  }

  func facts(_ place: Int) -> SlotMovesFacts { nodes[place].cluster!.moves!.facts.value }
}

/// One who publishes to a channel over one stream until told to stop; a thread of its own.
final class MovingPublisher: @unchecked Sendable {
  let name: String
  private let client: GrpcBlockingClient
  private let call: GrpcBlockingStream
  private let thread = Handoff<Void>()
  private struct State {
    /// The sequence of each message, in the order they were sent.
    var places: [UInt64] = []
    var refusals: [String] = []
    /// Messages whose answer never came, as the stream ended.
    var open = 0
    var longest: Int64 = 0
    var isOver = false
  }
  private let state = Lock(State())

  init(_ node: NodeHost, _ channel: String, _ name: String) throws {
    self.name = name
    let made = try node.agent()
    client = made
    call = made.bidi(ChannelService.publish.path)
    WorkerThread.detach(named: "publisher") { [self] in
      run(channel)
      thread.put(())
    }
  }

  private func run(_ channel: String) {
    var sent = 0
    while !state.withLock({ $0.isOver }) {
      let began = Timestamp.now()
      for _ in 0..<4 {
        var request = PublishRequest()
        request.channel = channel
        request.payload = Array("\(name) \(sent)".utf8)
        call.send(request)
        sent += 1
      }
      for left in (0..<4).reversed() {
        let answer = try? call.next(PublishResponse.self, timeout: .seconds(20))
        guard let answer else {
          state.withLock {
            $0.open = left + 1
            $0.isOver = true
          }
          return
        }
        state.withLock {
          if answer.sequence == 0 { $0.refusals.append(answer.refusal?.code ?? "?") }
          $0.places.append(answer.sequence)
        }
      }
      let took = (Timestamp.now() - began).nanoseconds / 1_000_000
      state.withLock { $0.longest = max($0.longest, took) }
      pauseThread(.milliseconds(1))
    }
  }

  var count: Int { state.withLock { $0.places.count } }

  /// Where its messages are, in their order; what was refused; how many it does not know of; the longest it waited.
  func finish() -> (places: [UInt64], refusals: [String], open: Int, longest: Int64) {
    state.withLock { $0.isOver = true }
    _ = thread.take(timeout: .seconds(60))
    call.cancel()
    return state.withLock { ($0.places, $0.refusals, $0.open, $0.longest) }
  }
}

extension ClusterHost {
  var slotHost: SlotHost! { slots as? SlotHost }
  var moves: SlotMoves? { slotHost.moves }
}
