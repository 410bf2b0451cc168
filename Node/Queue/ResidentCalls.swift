import Base
import ChannelMessages

/// The calls and routes that a queue has in memory.
struct ResidentCalls {
  /// An array would hash its bytes one by one.
  private struct Key: Hashable {
    let id: [UInt8]

    func hash(into hasher: inout Hasher) {
      unsafe id.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
    }
  }

  private var byID: [Key: Call] = [:]
  /// Each call knows its index. The order depends only on the queue's inputs.
  private(set) var all: [Call] = []
  /// The sequence of each call's floor, in one array that is quick to search.
  private var floors: [UInt64] = []

  var count: Int { all.count }
  var floor: LogPlace? { floors.min().flatMap(floors.firstIndex).map { all[$0].floor } }

  subscript(id: [UInt8]) -> Call? { byID[Key(id: id)] }

  /// The calls with the oldest entries before a sequence, the oldest first.
  func oldest(_ count: Int, before limit: UInt64) -> [Call] {
    var limit = limit
    var found: [Int] = []
    for index in floors.indices where floors[index] < limit {
      found.append(index)
      guard found.count >= 2 * count else { continue }
      found.sort { floors[$0] < floors[$1] }
      limit = floors[found[count]]
      found.removeLast(count)
    }
    return found.sorted { floors[$0] < floors[$1] }.prefix(count).map { all[$0] }
  }

  mutating func add(_ call: Call, id: [UInt8]) {
    byID[Key(id: id)] = call
    call.residentIndex = all.count
    all.append(call)
    floors.append(.max)
  }

  mutating func noteFloor(of call: Call) {
    if let index = call.residentIndex { floors[index] = call.floor.sequence }
  }

  mutating func remove(_ call: Call) {
    guard let index = call.residentIndex else { invariantFailure("a call leaves memory twice") }
    byID[Key(id: call.row.id)] = nil
    all.swapAt(index, all.count - 1)
    floors.swapAt(index, all.count - 1)
    all[index].residentIndex = index
    all.removeLast()
    floors.removeLast()
    call.residentIndex = nil
  }

  /// Gives back the memory of a backlog that is gone.
  mutating func releaseSpareCapacity() {
    guard all.capacity > 16 * count + 256 else { return }
    byID = Dictionary(uniqueKeysWithValues: all.map { (Key(id: $0.row.id), $0) })
    all = all.map { $0 }
    floors = floors.map { $0 }
  }
}
