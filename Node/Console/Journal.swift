public import Base
public import Ring

/// The latest changes of members and of slots' owners, as one node saw them.
public struct Journal: Sendable {
  struct Event: Equatable, Sendable {
    enum Kind: String, Sendable { case move, failover, up, down, left, restart }
    var time: Instant
    var kind: Kind
    /// The member, or the former owner of the slots.
    var node: String
    var slots = 0
    /// The new owners, by name.
    var targets: Set<String> = []
  }

  /// A member's state. A suspected node counts as up.
  public enum Presence: Sendable { case up, down, left }

  /// Oldest first.
  private(set) var events: [Event] = []
  private var map: RingMap
  private var members: [NodeID: (presence: Presence, incarnation: UInt64)] = [:]

  /// `map`: the map that the node starts with.
  public init(map: RingMap = RingMap()) { self.map = map }

  /// Records an event if the member's presence or incarnation has changed.
  public mutating func receive(
    member id: NodeID, name: String, _ presence: Presence, incarnation: UInt64, at wall: Instant
  ) {
    let before = members.updateValue((presence, incarnation), forKey: id)
    if before?.presence != presence {
      let kind: Event.Kind = presence == .up ? .up : presence == .down ? .down : .left
      append(Event(time: wall, kind: kind, node: name))
    } else if presence == .up, before?.incarnation != incarnation {
      append(Event(time: wall, kind: .restart, node: name))
    }
  }

  /// Records the slots that have another owner in `next`: one event for each former owner and kind.
  /// `isPlanned`: whether a former owner has asked for the change.
  public mutating func receive(
    _ next: RingMap, at wall: Instant, isPlanned: (NodeID) -> Bool = { _ in false }
  ) {
    defer { map = next }
    guard next.slotBits == map.slotBits else { return }
    for slot in (0..<next.slotCount).lazy.map({ UInt16($0) }) {
      let from = map.owner(of: slot)
      let to = next.owner(of: slot)
      guard from != to, from != .none, to != .none else { continue }
      let kind = isPlanned(from) ? .move : kind(of: slot, in: next)
      var event = Event(time: wall, kind: kind, node: map.name(of: from))
      if let at = events.lastIndex(where: { $0.node == event.node }), events[at].kind == event.kind,
        wall - events[at].time < ConsoleLimits.eventMerge
      {
        event = events.remove(at: at)
        event.time = wall
      }
      event.slots += 1
      event.targets.insert(next.name(of: to))
      append(event)
    }
  }

  /// A failover is a change of owner in which the former owner took no part.
  private func kind(of slot: UInt16, in next: RingMap) -> Event.Kind {
    let from = map.owner(of: slot)
    let isUnreachable = (members[from]?.presence ?? .up) != .up
    if next.node(from).map({ $0.state == .gone }) ?? isUnreachable { return .failover }
    // A node that returns can finish a hand-over before membership notices its return.
    if map.move(of: slot)?.target.owner == next.owner(of: slot) { return .move }
    // Empty slots move without a hand-over, but only with a new version of the layout.
    return next.version == map.version || isUnreachable ? .failover : .move
  }

  private mutating func append(_ event: Event) {
    if events.count == ConsoleLimits.events { events.removeFirst() }
    events.append(event)
  }
}

extension RingMap {
  /// The node's name, or its id if the map does not list the node.
  func name(of id: NodeID) -> String { node(id)?.name ?? id.description }
}
