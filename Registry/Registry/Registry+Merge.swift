public import Base

// Records of other relays.
//
// A stale relay drops the records of all origins at once, because an agent may have changed its home before it was deleted.
//
// An agent whose tombstone was discarded may register again at a relay with a slow clock, and get a version below the
// tombstone's. A relay that still has the tombstone keeps it, so the digests differ, and the repair restores the tombstone.
// The agent then gets `not_found`, and registers with a higher version.
extension Registry {
  public enum MergeOutcome: Equatable, Sendable {
    /// The record is in force now.
    case applied
    /// A record at least as new was there.
    case known
    case refused(String)
  }

  /// Merges one record from a peer that is not stale (see `isStale`).
  public mutating func receive(_ record: Record, at now: Now) -> MergeOutcome {
    do {
      if settings.holdsDocuments {
        try record.checkDocument(wall: now.wall)
      } else {
        try record.check(wall: now.wall)
      }
    } catch {
      counts.refused += 1
      return .refused(error.description)
    }
    guard let home = originNumber(record.stamp.origin, at: now) else {
      counts.refused += 1
      counts.originless += 1
      return .refused("more than \(settings.originCapacity) origins")
    }
    if home == 0, !settings.holdsDocuments { return receiveOwn(record, at: now) }
    let origin = origins[Int(home)]
    // Peers drop the documents of another life by themselves. One of this life is merged: a crash has lost its row.
    if home == 0, record.stamp.incarnation != origin.incarnation { return .known }
    if let purgedAt = origin.purgedAt, origin.beat <= purgedAt {
      return .refused("the origin was purged and has not been heard of since")
    }
    if record.stamp.incarnation < origin.incarnation {
      return .refused("the record is of an earlier life of its origin")
    }
    if record.stamp.incarnation > origin.incarnation {
      raise(home, to: record.stamp.incarnation)
    }
    let existing = find(record.peerID)
    if let existing, !wins(record, over: existing) {
      counts.known += 1
      return .known
    }
    let adds = existing.map { entries[$0].isTombstone || entries[$0].home == 0 } ?? true
    let grows = adds || existing.map { record.body.count > entries[$0].body.count } ?? true
    let isFull =
      adds && foreignLive >= settings.foreignCapacity
      || grows && (refusesGrowth || footprint.foreign >= settings.foreignCapacityBytes)
    if !record.isTombstone, isFull {
      counts.refused += 1
      // The outdated record may grant rights that the refused one withdraws.
      if refusesGrowth, !adds, let existing { drop(existing) }
      return .refused("no space for more agents of other relays")
    }
    let source: UInt16
    do { source = try sourceNumber(record.source) } catch {
      counts.refused += 1
      return .refused(error.description)
    }
    if settings.notesDisplaced, let existing, isOwnLive(existing) {
      displaced.append((self.record(existing), record.stamp.origin))
    }
    if home == 0 { origins[0].sequence = max(origin.sequence, record.stamp.sequence) }
    _ = put(record, over: existing, home: home, source: source, at: now)
    counts.merged += 1
    if record.isTombstone, settings.faults.contains(.tombstoneDropped) {
      if let gone = find(record.peerID) { drop(gone) }
    }
    return .applied
  }

  private func wins(_ record: Record, over existing: UInt32) -> Bool {
    if !settings.faults.isEmpty {
      return record.wins(over: self.record(existing), settings.faults)
    }
    let e = entries[existing]
    if record.stamp.version != e.version { return record.stamp.version > e.version }
    if record.isTombstone != e.isTombstone { return record.isTombstone }
    return record.wins(over: self.record(existing))
  }

  /// Takes a record under this relay's own name. An agent that is not known here any more is ended, by the one relay that may:
  /// its home.
  private mutating func receiveOwn(_ record: Record, at now: Now) -> MergeOutcome {
    let existing = find(record.peerID)
    if let existing, !wins(record, over: existing) {
      counts.known += 1
      return .known
    }
    if record.isTombstone && existing == nil { return .known }
    counts.disowned += 1
    let stamp = nextStamp(
      version: Registry.counter(
        now, after: max(record.stamp.version, existing.map { entries[$0].version } ?? 0)), at: now)
    if let existing, isOwnLive(existing) {
      // The agent lives here: its record is issued again, with a version above the one that the peer claims.
      let time = entries[existing].time
      let before = entries[existing].previous
      issue(
        entries[existing].body, stamp, over: existing,
        isProved: entries[existing].flags.contains(.proved), source: entries[existing].source,
        registeredAt: entries[existing].registeredAt, at: now)
      alive.remove(existing, &entries)
      entries[existing].time = time
      alive.insert(existing, after: before, &entries)
      return .applied
    }
    origins[0].sequence = stamp.sequence
    let tombstone = Record.tombstone(
      record.peerID, stamp, registeredAt: now.wall.nanoseconds, isProved: record.isProved)
    _ = put(tombstone, over: existing, home: 0, source: 0, at: now)
    return .applied
  }

  // MARK: origins

  /// A new life of an origin: nothing of the old one counts.
  private mutating func raise(_ home: UInt32, to incarnation: UInt64) {
    dropAll(of: home)
    origins[Int(home)].incarnation = incarnation
    origins[Int(home)].sequence = 0
    origins[Int(home)].horizon = 0
    origins[Int(home)].floor = 0
    origins[Int(home)].purgedAt = nil
    dirtyOrigins.insert(home)
  }

  func isCurrent(_ element: ChangeLog.Element, _ home: UInt32) -> Bool {
    entries[element.entry].home == home && entries[element.entry].sequence == element.sequence
      && entries[element.entry].flags.contains(.used)
  }

  mutating func dropAll(of home: UInt32) {
    let elements = origins[Int(home)].log.elements
    for element in elements where isCurrent(element, home) { drop(element.entry) }
    origins[Int(home)].log.removeAll()
  }

  /// Forgets all agents of an origin, or ends those adopted from a source of that name. An origin is
  /// taken up again once it is heard of again. Returns how many there were; `not_found`: none of that name.
  public mutating func purge(_ name: String, at now: Now) throws(Fault) -> Int {
    if name == settings.relayID {
      throw Fault(.badRequest, "\(name) is this relay: its agents unregister, or expire")
    }
    guard originNumbers[name] != nil || sourceNumbers[name] != nil, !name.isEmpty else {
      throw Fault(.notFound, "no agent came from a relay \(name)")
    }
    var count = 0
    if let home = originNumbers[name] {
      count += origins[Int(home)].live
      dropAll(of: home)
      origins[Int(home)].purgedAt = origins[Int(home)].beat
      dirtyOrigins.insert(home)
    }
    let before = localCount
    receiveAdoptedAll([], source: name, at: now)
    return count + before - localCount
  }

  // MARK: vectors

  /// This relay's version vector. Raises its own heartbeat: call it once for an exchange.
  public mutating func nextVector(at now: Now) -> [VectorElement] {
    origins[0].beat = Registry.counter(now, after: origins[0].beat)
    return vector
  }

  public var vector: [VectorElement] { origins.map(\.element) }

  /// Takes in which origins have been heard of, and new lives of them. An origin that is not known here takes a place only when
  /// it is among `named`, those whose records come along, or when deletes of it have been forgotten.
  /// - Returns: the elements that may be believed: without absurd counters, and without origins for which there is no room.
  @discardableResult public mutating func receiveVector(
    _ vector: [VectorElement], naming named: Set<String> = [], at now: Now
  ) -> [VectorElement] {
    let last = Record.lastCounter(wall: now.wall)
    var believed: [VectorElement] = []
    believed.reserveCapacity(vector.count)
    var spaceForFloors: Int?
    for element in vector {
      guard element.isBelievable(upTo: last) else {
        counts.refused += 1
        continue
      }
      var known = originNumbers[element.origin]
      let isFloored = known == nil && !named.contains(element.origin)
      if isFloored, element.floor == 0 {
        // No record of this origin is held, and no deletes of it have to be remembered.
        believed.append(element)
        continue
      }
      if isFloored {
        let space = spaceForFloors ?? self.spaceForFloors
        known = space > 0 ? flooredNumber(element.origin, at: now) : nil
        spaceForFloors = known == nil ? space : space - 1
      } else if known == nil {
        known = originNumber(element.origin, at: now)
      }
      guard let number = known else {
        counts.refused += 1
        continue
      }
      believed.append(element)
      if number == 0 {
        // Its clock was set back since it was last heard: peers would not hear it again before it has caught up.
        origins[0].beat = max(origins[0].beat, element.beat)
        if element.incarnation > origins[0].incarnation
          || element.incarnation == origins[0].incarnation && element.sequence > origins[0].sequence
        {
          beginAnew(after: element.incarnation, at: now)
        }
        continue
      }
      if element.incarnation > origins[Int(number)].incarnation {
        raise(number, to: element.incarnation)
      }
      let at = Int(number)
      if isFloored {
        origins[at].floor = element.floor
        dirtyOrigins.insert(number)
      }
      if element.incarnation == origins[at].incarnation, element.beat > origins[at].beat {
        origins[at].beat = element.beat
        origins[at].heardAt = now.monotonic
        origins[at].isHidden = false
        if let purgedAt = origins[at].purgedAt, element.beat > purgedAt {
          origins[at].purgedAt = nil
          // Its records are wanted again; deletes up to here stay known.
          origins[at].horizon = origins[at].level
          origins[at].sequence = 0
        }
      }
    }
    return believed
  }

  /// Drops the counters that a clock from a far future has left behind. Peers refuse them, and they cannot fall within a life.
  mutating func forgetFuture(at now: Now) {
    let last = Record.lastCounter(wall: now.wall)
    for home in origins.indices where !origins[home].element.isBelievable(upTo: last) {
      origins[home].beat = 0
      guard home == 0 else {
        raise(UInt32(home), to: 0)
        continue
      }
      origins[0].sequence = 0
      origins[0].horizon = 0
      origins[0].floor = 0
      beginAnew(after: origins[0].incarnation <= last ? origins[0].incarnation : 0, at: now)
    }
  }

  /// Begins a new life, in which this relay issues all its records again. It does so when peers know more of it than it does, as
  /// its data is then older than the records it sent.
  private mutating func beginAnew(after incarnation: UInt64, at now: Now) {
    dropUnconfirmedDocuments()
    origins[0].incarnation = Registry.counter(now, after: incarnation)
    dirtyOrigins.insert(0)
    var live: [UInt32] = []
    var number = alive.first
    while number != Entry.none {
      live.append(number)
      number = entries[number].next
    }
    let elements = origins[0].log.elements
    for element in elements where isCurrent(element, 0) && entries[element.entry].isTombstone {
      live.append(element.entry)
    }
    // The new sequences may be below the old ones, and each would move all of those.
    origins[0].log.forgetPlaces()
    for number in live {
      let time = entries[number].time
      var record = record(number)
      record.stamp = nextStamp(over: number, at: now)
      origins[0].sequence = record.stamp.sequence
      let source = entries[number].source
      _ = put(record, over: number, home: 0, source: source, at: now)
      entries[number].time = time
    }
  }

  /// Whether a relay with this vector may still hold records that were deleted and forgotten here: no record is taken from it
  /// until it has pulled anew.
  public func isStale(_ theirs: [VectorElement]) -> Bool {
    var known: [String: VectorElement] = [:]
    for element in theirs { known[element.origin] = element }
    let skipsEmpty = spaceForFloors == 0
    return origins.contains { origin in
      if origin.floor == 0 || skipsEmpty && origin.isEmpty { return false }
      guard let element = known[origin.id], element.incarnation == origin.incarnation else {
        return known[origin.id].map { $0.incarnation < origin.incarnation } ?? true
      }
      return element.level < origin.floor
    }
  }

  /// Whether this relay is stale, seen from one with this vector.
  public func isStaleBeside(_ theirs: [VectorElement]) -> Bool {
    let skipsEmpty = spaceForFloors == 0
    return theirs.contains { element in
      if element.floor == 0 { return false }
      guard let number = originNumbers[element.origin] else { return true }
      let origin = origins[Int(number)]
      if number == 0 || skipsEmpty && origin.isEmpty { return false }
      return element.incarnation > origin.incarnation
        || element.incarnation == origin.incarnation && origin.level < element.floor
    }
  }

  /// Drops every live record of other relays and every own one that no agent has confirmed since the start: this relay was away
  /// for longer than tombstones are kept. All is pulled anew, from relays that know at least as much of deletes. Knowledge of
  /// deletes stays.
  public mutating func rebuild(beside theirs: [VectorElement], at now: Now) {
    counts.rebuilt += 1
    dropUnconfirmedDocuments()
    var number = alive.first
    while number != Entry.none {
      let next = entries[number].next
      if entries[number].flags.contains(.unconfirmed) { bury(number, at: now) }
      number = next
    }
    for element in theirs {
      guard let number = originNumbers[element.origin], number > 0 else { continue }
      if element.incarnation > origins[Int(number)].incarnation {
        raise(number, to: element.incarnation)
      }
      guard element.incarnation == origins[Int(number)].incarnation else { continue }
      origins[Int(number)].horizon = max(
        origins[Int(number)].horizon, element.level, element.floor)
      origins[Int(number)].floor = max(origins[Int(number)].floor, element.floor)
    }
    for home in origins.indices.dropFirst() {
      let elements = origins[home].log.elements
      for element in elements where isCurrent(element, UInt32(home)) {
        if !entries[element.entry].isTombstone { drop(element.entry) }
      }
      // No record is left that could have been deleted elsewhere: the records taken from now on decide (see `take`).
      origins[home].horizon = max(origins[home].level, origins[home].floor)
      origins[home].sequence = 0
      dirtyOrigins.insert(UInt32(home))
    }
  }
}
