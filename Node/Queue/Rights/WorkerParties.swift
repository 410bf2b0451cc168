import Rights

/// The parties of a queue's workers. An entry outlasts its worker's stream, as the worker's leases and terms do.
struct WorkerParties {
  /// By worker.
  private(set) var all: [UInt64: Party] = [:]
  /// The party that has attached last, also if it has left.
  private(set) var latest: Party?
  /// No certificate of a worker that still gets leases expires before this time.
  private(set) var nextExpiryUnix: Int64 = .max

  mutating func attach(_ worker: UInt64, as party: Party) {
    all[worker] = party
    latest = party
    if party.expiresUnix != 0 { nextExpiryUnix = min(nextExpiryUnix, party.expiresUnix) }
  }

  mutating func remove(_ worker: UInt64) { all[worker] = nil }

  /// Returns the workers whose certificates have expired.
  mutating func takeExpired(atUnix now: Int64) -> [UInt64] {
    nextExpiryUnix = all.values.lazy.map(\.expiresUnix).filter { $0 >= max(now, 1) }.min() ?? .max
    return all.filter { $0.value.hasExpired(atUnix: now) }.keys.sorted()
  }
}

extension Party {
  func hasExpired(atUnix now: Int64) -> Bool { expiresUnix != 0 && now > expiresUnix }
}
