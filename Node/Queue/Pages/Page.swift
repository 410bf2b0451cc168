import Base
import ChannelMessages
import Codec

/// The part of a page that stays in memory. The page's entry never changes: a call that returns to memory leaves its slot.
final class Page {
  enum Keys {
    /// The keys wait for those of further pages, with which they share an entry.
    case unwritten(QueuePageKeys)
    case stored(sequence: UInt64)
  }

  static let mostCalls = 256

  let sequence: UInt64
  let bytes: Int
  let line: LineKey
  /// The slots, and those that still have their call.
  let count: Int
  private var live = SIMD4<UInt64>()
  private(set) var liveCount = 0
  /// As in `Call`.
  let clockOffset: Int64

  // The next four are lower bounds over the calls.
  let floor: LogPlace
  var dueUnixMs: Int64
  var firstOrder: Int64
  /// 0: no call is in a group.
  let firstPlace: UInt64

  /// nil: no list has a job of this page.
  let jobs: QueuePageJobs?
  var keys: Keys
  /// Its place in the `PageTable`.
  var number = 0
  /// The numbers of the last checkpoint and the last walk that are done with the page.
  var checkpoint = 0
  var walk = 0

  /// Returns nil if the state is malformed.
  init?(_ state: QueuePageState, in line: Line, clockOffset: Int64) {
    guard let floor = LogPlace(state.floor), floor.sequence < state.sequence,
      (1...Self.mostCalls).contains(Int(state.count)),
      state.live.isEmpty || state.live.count == live.scalarCount,
      state.keys?.fit(Int(state.count)) != false
    else { return nil }
    sequence = state.sequence
    bytes = Int(state.bytes)
    self.line = line.key
    count = Int(state.count)
    self.clockOffset = clockOffset
    self.floor = floor
    dueUnixMs = state.dueUnixMs
    firstOrder = state.firstOrder
    firstPlace = state.firstPlace
    jobs = state.jobs
    keys = state.keys.map(Keys.unwritten) ?? .stored(sequence: state.keysSequence)
    for word in live.indices {
      let slots = ~(UInt64.max << max(count - 64 * word, 0))
      live[word] = state.live.isEmpty ? slots : state.live[word] & slots
      liveCount += live[word].nonzeroBitCount
    }
    if liveCount == 0 { return nil }
  }

  var state: QueuePageState {
    var state = QueuePageState(
      sequence: sequence, bytes: UInt32(bytes), line: line.message, count: UInt32(count),
      live: liveCount == count ? [] : live.indices.map { live[$0] }, floor: floor.numbers,
      dueUnixMs: dueUnixMs, firstOrder: firstOrder, firstPlace: firstPlace, jobs: jobs)
    switch keys {
    case .unwritten(let keys): state.keys = keys
    case .stored(let sequence): state.keysSequence = sequence
    }
    return state
  }

  var liveSlots: [Int] { (0..<count).filter(isLive) }
  var firstLiveSlot: Int? { (0..<count).first(where: isLive) }

  func isLive(_ slot: Int) -> Bool { live[slot / 64] >> (slot % 64) & 1 == 1 }

  /// The place of a slot's call in the order of its line; nil: the slot cannot be decoded.
  func order(at slot: Int, in contents: QueuePage) -> Int64? {
    guard let stored = contents[slot], let row = stored.row else { return nil }
    return line.order(of: row, arrival: stored.arrival)
  }

  func vacate(_ slot: Int) {
    invariant(isLive(slot), "a call leaves slot \(slot) of page \(sequence) twice")
    live[slot / 64] &= ~(1 << (slot % 64))
    liveCount -= 1
  }
}

extension QueuePage {
  func holds(_ count: Int) -> Bool { ends.count == count && dueUnixMs.count == count }

  /// nil: the slot cannot be decoded.
  subscript(slot: Int) -> QueueStoredCall? {
    let start = slot == 0 ? 0 : Int(ends[slot - 1])
    guard start <= ends[slot], ends[slot] <= calls.count else { return nil }
    return try? QueueStoredCall(decoding: Array(calls[start..<Int(ends[slot])]))
  }

  mutating func append(_ call: QueueStoredCall, dueUnixMs due: Int64) {
    calls += call.encoded()
    ends.append(UInt32(calls.count))
    dueUnixMs.append(due)
  }
}

extension QueuePageKeys {
  func fit(_ count: Int) -> Bool { ids.count == count && (groups.isEmpty || groups.count == count) }
}
