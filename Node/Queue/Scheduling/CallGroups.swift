import Base
import ChannelMessages

/// The open calls of each group that are in memory, in the order of their places. Only a group's first call may run.
///
/// A worker holds a group's next call back for up to one lease while a cancelled handler of that group still runs there.
struct CallGroups {
  private struct Member {
    let call: Call
    let membership: Int
    var isOpen: Bool { call.membership == membership }
  }

  private final class Group {
    /// The first member is open. Others may have left.
    private var members = DueHeap<Member>()
    private(set) var open: Set<Call> = []
    /// The first member was waiting for a time or an answer when the scheduler last placed it.
    var isHeld: Bool = false

    var first: Call? { members.first?.call }

    func add(_ call: Call) {
      let place = Instant(nanoseconds: Int64(clamping: call.row.place))
      members.set(place, Member(call: call, membership: call.membership))
      open.insert(call)
    }

    func noteDeparture(of call: Call) {
      open.remove(call)
      while members.first?.isOpen == false { _ = members.take(.distantFuture) }
      guard members.count > 2 * open.count else { return }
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

  func isHeld(group affinity: UInt64) -> Bool { groups[affinity]?.isHeld == true }

  /// Whether the call waits behind a first call that no worker could start sooner.
  func isHeld(_ call: Call) -> Bool {
    call.row.state == .waiting && isHeld(group: call.row.affinity) && obstacle(of: call) != nil
  }

  func members(of affinity: UInt64) -> Set<Call> { groups[affinity]?.open ?? [] }

  /// Follows the placing of a member. Returns the members, if that has begun or ended the hold on their group.
  mutating func updateHold(by call: Call) -> Set<Call> {
    guard let group = groups[call.row.affinity], group.first === call,
      exchange(&group.isHeld, with: call.isEarly) != call.isEarly
    else { return [] }
    return group.open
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
    group.noteDeparture(of: call)
    if group.open.isEmpty { groups[call.row.affinity] = nil }
    return wasFirst ? group.first : nil
  }
}
