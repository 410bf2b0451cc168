public import Base

/// Where a request for a slot goes.
public enum SlotRoute: Hashable, Sendable {
  /// This node serves the slot.
  case here
  case node(NodeID)
  /// This node served the slot, and hands it over: the request waits.
  case held
  /// No node that is known here serves the slot, or this node does not take part for now.
  case nobody

  /// The node to ask. nil: this one, at once or later. `none`: nobody.
  @inlinable public var elsewhere: NodeID? {
    switch self {
    case .here, .held: nil
    case .node(let node): node
    case .nobody: NodeID.none
    }
  }
}

/// The owner of a slot while its hand-over is under way, whatever the map says.
public struct SlotOverride: Hashable, Sendable {
  public var owner: NodeID
  /// The revision of the map that says the same; 0: not known yet.
  public var until: UInt64
  public init(owner: NodeID, until: UInt64) {
    self.owner = owner
    self.until = until
  }
}

/// The one answer of a loop to "where does this slot's request go?".
///
/// The map says who owns a slot, a hand-over under way goes before the map, and a node that does not take part owns nothing.
/// While a slot is sealed, requests wait. Those who ask let go of a slot at different moments, each behind what it was told
/// before, so a slot is held for each of them by itself; each keeps its requests in a `SlotHold`.
public struct SlotRoutes: Sendable {
  /// Those who ask on a loop. Loop 0 has them all, the others only sessions.
  public struct Asker: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }
    /// The loop's own sessions.
    public static let sessions = Asker(rawValue: 1)
    /// Sessions of other nodes.
    public static let links = Asker(rawValue: 2)
    /// Calls about tenants.
    public static let accounts = Asker(rawValue: 4)
  }

  public let own: NodeID
  public private(set) var map: RingMap? { didSet { changeCount += 1 } }
  /// This node does not take part for now: it owns no slot, whatever maps and hand-overs say.
  public var isWithheld = false { didSet { changeCount += 1 } }
  private var overrides: [UInt16: SlotOverride] = [:] { didSet { changeCount += 1 } }
  @usableFromInline var holds: [UInt16: Asker] = [:] { didSet { changeCount += 1 } }
  /// Rises whenever a route may have changed.
  public private(set) var changeCount: UInt64 = 0

  public init(own: NodeID) { self.own = own }

  public var revision: UInt64 { map?.revision ?? 0 }

  /// The node that serves a slot, or is about to; `none`: nobody.
  public func owner(of slot: UInt16) -> NodeID {
    guard let map, Int(slot) < map.slotCount else { return .none }
    let owner =
      if !overrides.isEmpty, let over = overrides[slot] { over.owner } else { map.owner(of: slot) }
    return isWithheld && owner == own ? .none : owner
  }

  public func owns(_ slot: UInt16) -> Bool { owner(of: slot) == own }

  /// Whether requests of an asker wait for the slot.
  @inlinable public func isHeld(_ slot: UInt16, for asker: Asker) -> Bool {
    !holds.isEmpty && holds[slot]?.contains(asker) == true
  }

  public func route(of slot: UInt16, for asker: Asker) -> SlotRoute {
    // Requests that wait come first: no new one may go past them.
    if isHeld(slot, for: asker) { return .held }
    let owner = owner(of: slot)
    return owner == own ? .here : owner == .none ? .nobody : .node(owner)
  }

  /// Takes a newer map, and drops the overrides that it makes needless. False: it is no newer.
  public mutating func receive(_ next: RingMap) -> Bool {
    if let map, map.revision >= next.revision { return false }
    map = next
    if !overrides.isEmpty {
      overrides = overrides.filter { $0.value.until == 0 || $0.value.until > next.revision }
    }
    return true
  }

  /// Sets the owner of a slot whose hand-over is under way. nil: by the map.
  public mutating func set(_ over: SlotOverride?, of slot: UInt16) {
    if let over, over.until == 0 || over.until > revision {
      overrides[slot] = over
    } else {
      overrides[slot] = nil
    }
  }

  public mutating func hold(_ slot: UInt16, for asker: Asker) {
    holds[slot, default: []].insert(asker)
  }

  public mutating func release(_ slot: UInt16, for asker: Asker) {
    holds[slot]?.remove(asker)
    if holds[slot]?.isEmpty == true { holds[slot] = nil }
  }
}
