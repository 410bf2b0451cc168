internal import Base
internal import Digest

/// The memory that live registrations take, by `Registration.cost`: in all, and for each client.
///
/// A client is one IPv4 address or IPv6 /64, so the clients behind one proxy share a bound, except at the edge listener, which
/// counts by tenant. Entries from before a restart count only towards the total.
struct Footprint: Sendable {
  /// Bytes that each agent of a registry's capacity adds to its bound in bytes. One with a few short skills costs half.
  static let bytesPerAgent = 1_024
  /// A registry of few agents still has space for a thousand of the largest.
  static let leastBytes = 64 << 20
  /// So many clients are required to fill a registry.
  static let clientShares = 16
  /// The cost of an entry, and of a place in an index, beyond their texts.
  static let entryBytes = 256
  static let placeBytes = 96

  private(set) var local = 0
  private(set) var foreign = 0
  private(set) var byClient: [UInt64: Int] = [:]

  /// The bound in bytes that goes with a capacity in agents.
  static func bound(_ agents: Int) -> Int {
    max(min(agents, .max / bytesPerAgent) * bytesPerAgent, leastBytes)
  }

  /// The number of a client's address; 0: it is not known.
  static func client(_ address: String) -> UInt64 {
    address.isEmpty ? 0 : xxh64(Array(address.utf8)) | 1
  }

  /// Counts a live entry in (`sign` 1) or out (-1).
  mutating func count(_ entry: Entry, sign: Int) {
    let cost = sign * Int(entry.cost)
    if entry.home == 0 { local += cost } else { foreign += cost }
    guard entry.client != 0 else { return }
    let sum = byClient[entry.client, default: 0] + cost
    byClient[entry.client] = sum == 0 ? nil : sum
  }
}

extension Registration {
  /// An estimate of the bytes that it takes in a registry, with its keys in the indexes.
  var cost: Int {
    skills.reduce(Footprint.entryBytes + encodedSize) { sum, skill in
      let place = Footprint.placeBytes + skill.id.utf8.count
      return skill.tags.reduce(sum + place) { $0 + place + $1.key.utf8.count + $1.value.utf8.count }
    }
  }
}

extension Registry {
  /// Refuses a local registration that takes the registry, or its client, over a bound in bytes. One that does not grow passes.
  func requireSpace(for registration: Registration, over existing: UInt32?, client: UInt64)
    throws(Fault)
  {
    let old = existing.flatMap { isOwnLive($0) ? entries[$0] : nil }
    let cost = registration.cost
    let oldCost = Int(old?.cost ?? 0)
    if cost > oldCost, footprint.local + cost - oldCost > settings.capacityBytes {
      throw Fault(.registryFull, "the registry is full: it holds \(settings.capacityBytes) bytes")
    }
    let growth = old?.client == client ? cost - oldCost : cost
    if client != 0, growth > 0,
      footprint.byClient[client, default: 0] + growth > settings.clientBytes
    {
      throw Fault(
        .registryFull,
        "the registry is full for this address: each has \(settings.clientBytes) bytes")
    }
  }
}
