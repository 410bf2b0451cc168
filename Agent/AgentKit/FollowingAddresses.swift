internal import Base

/// The connections to a service that every node offers: those to the named addresses, and one to the agent's present node,
/// which is preferred.
struct FollowingAddresses<Connection: AnyObject & Sendable>: Sendable {
  /// The named addresses, then the present node's if it is none of them.
  private var entries: [(url: String, connection: Connection)]
  private let namedCount: Int
  private let connect: @Sendable (ServicePlace, _ count: Int) -> Connection
  private var choice: AddressChoice

  /// `connect` makes a connection, which is one of `count`, and does not dial yet.
  init(
    _ named: [ServicePlace], connect: @escaping @Sendable (ServicePlace, _ count: Int) -> Connection
  ) {
    entries = named.map { ($0.address + $0.prefix, connect($0, named.count)) }
    namedCount = named.count
    self.connect = connect
    choice = AddressChoice(count: max(1, named.count))
  }

  var all: [Connection] { entries.map(\.connection) }

  /// - Precondition: there is an address.
  mutating func pick(at now: ContinuousClock.Instant) -> Connection {
    entries[choice.pick(at: now)].connection
  }

  mutating func note(_ connection: Connection, isWell: Bool, at now: ContinuousClock.Instant) {
    guard let index = entries.firstIndex(where: { $0.connection === connection }) else { return }
    if isWell { choice.noteAnswer(of: index) } else { choice.noteFailure(of: index, at: now) }
  }

  /// Prefers the present node's address. Returns the connection that this replaces, which the caller closes.
  /// - Parameter mayAdd: false: only a named address counts.
  mutating func follow(_ place: ServicePlace, mayAdd: Bool = true) -> Connection? {
    let url = place.address + place.prefix
    let known = entries.firstIndex { $0.url == url }
    if known == nil, !mayAdd || namedCount == 0 { return nil }
    let old = entries.count > namedCount && known != namedCount ? entries.removeLast() : nil
    if known == nil { entries.append((url, connect(place, namedCount + 1))) }
    if known == nil || old != nil { choice = AddressChoice(count: entries.count) }
    choice.prefer(known ?? namedCount)
    return old?.connection
  }
}
