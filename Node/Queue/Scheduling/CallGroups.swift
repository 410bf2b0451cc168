import Base
import ChannelMessages

/// The open calls of each group that are in memory, in the order of their places. Only a group's first call may run.
struct CallGroups {
  private struct Member {
    let call: Call
    let membership: Int
    var isOpen: Bool { call.membership == membership }
  }

  private final class Group {
    /// The first member is open. Others may have left.
    private var members = DueHeap<Member>()
    private(set) var open = 0

    var first: Call? { members.first?.call }

    func add(_ call: Call) {
      let place = Instant(nanoseconds: Int64(clamping: call.row.place))
      members.set(place, Member(call: call, membership: call.membership))
      open += 1
    }

    func noteDeparture() {
      open -= 1
      while members.first?.isOpen == false { _ = members.take(.distantFuture) }
      guard members.count > 2 * open else { return }
      var old = exchange(&members, with: DueHeap())
      while let place = old.next, let member = old.take(place) {
        if member.isOpen { members.set(place, member) }
      }
    }
  }

  /// By affinity. No group is empty.
  private var groups: [UInt64: Group] = [:]
  private var lastMembership = 0

  /// The call that has to end before this one may run.
  func obstacle(of call: Call) -> Call? {
    guard call.isInGroup else { return nil }
    let first = groups[call.row.affinity]?.first
    return first === call ? nil : first
  }

  /// Follows a change of the call's row. Returns another call that has become its group's first, or has ceased to be.
  mutating func update(_ call: Call) -> Call? {
    guard call.row.place != 0, call.row.state.isOpen else { return remove(call) }
    if call.isInGroup { return nil }
    lastMembership += 1
    call.membership = lastMembership
    let group = groups[call.row.affinity] ?? Group()
    groups[call.row.affinity] = group
    let before = group.first
    group.add(call)
    return group.first === call ? before : nil
  }

  /// Returns the call that has become the group's first.
  mutating func remove(_ call: Call) -> Call? {
    guard exchange(&call.membership, with: 0) != 0 else { return nil }
    guard let group = groups[call.row.affinity] else {
      invariantFailure("a call leaves a group that does not have it")
    }
    let wasFirst = group.first === call
    group.noteDeparture()
    if group.open == 0 { groups[call.row.affinity] = nil }
    return wasFirst ? group.first : nil
  }
}
