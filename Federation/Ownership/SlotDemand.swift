public import Base
public import Ring

/// Decides which of a node's slots should have their owner in another region, and which slots the node takes from others.
///
/// This is CockroachDB's "follow the workload". An owner that finds a slot's users in one other region *offers* the slot to its
/// follower there. That node takes the slot if it has time to spare, and gives a *spare* slot in exchange. All times are counted
/// in periods of `Limits.demandPeriod`. Nothing is stored: a node that starts observes its slots anew.
public struct SlotDemand: Sendable {
  public struct Offer: Equatable, Sendable {
    public let slot: UInt16
    /// The slot's estimated share of a loop's time, in thousandths.
    public let load: Int

    public init(slot: UInt16, load: Int) {
      self.slot = slot
      self.load = load
    }
  }

  /// The requests of a slot since this node has become its owner.
  private struct Usage {
    let epoch: UInt64
    let firstPeriod: Int
    /// The last period with a request; nil: there was none.
    var lastPeriod: Int?
    /// The requests of that period.
    var lastRequests: Int = 0
    /// Each region's requests, decayed until `lastPeriod`.
    var weights: [String: Double] = [:]
    /// The region that has had the majority in the last `streak` periods with requests.
    var leader: String?
    var streak: Int = 0

    var unusedSince: Int { lastPeriod ?? firstPeriod }
  }

  /// Older requests count less by this factor for each period, so a burst outweighs a trickle for some minutes.
  private static let decay: Double = 0.75
  /// Between this share and its complement, neither of two regions attracts the slot.
  private static let leadingShare: Double = 2.0 / 3
  /// The streaks that a slot needs after it has left this node so many times. So alternating demand soon stops moving it.
  private static let streaks: [Int] = [6, 24, 96, 384]
  /// A departure counts for six hours, so that owners can follow the working day around the world.
  private static let departurePeriods: Int = 2_160
  /// A slot is idle after ten minutes without a request.
  private static let idlePeriods: Int = 60
  /// A slot that has just arrived is not known to be unused before this.
  private static let observedPeriods: Int = 3
  /// A node takes no slot that would keep its busiest loop above this many thousandths of its time.
  private static let loadLimit: Int = 700
  /// A loop also works for other owners. So a request is charged at most 2 ms, which is this many thousandths of a period.
  private static let requestLoadLimit: Double = 0.2
  /// The most slots of one offer. The next offer sees their real load.
  private static let offerLimit: Int = 32

  private let own: NodeID
  private var period: Int = 0
  private var usage: SlotTable<Usage> = SlotTable()
  private var departures: [UInt16: (count: Int, lastPeriod: Int)] = [:]
  /// The last period's requests, and the share of the busiest loop's time that they took.
  private var requestCount: Int = 0
  private var measuredLoad: Int = 0
  /// The load of the slots that were taken in this period and in the one before. `measuredLoad` does not fully show it.
  private var takenLoad: (current: Int, previous: Int) = (0, 0)

  public init(own: NodeID) { self.own = own }

  /// Ends a period. `counts` has each loop's requests, and `load` the thousandths of its time that the busiest loop has worked.
  public mutating func endPeriod(counts: [RequestCounts], load: Int, in map: RingMap) {
    period += 1
    measuredLoad = load
    takenLoad = (0, takenLoad.current)
    followOwnership(in: map)
    requestCount = 0
    for slot in usage.keys {
      var requests: [String: Int] = [:]
      for source in counts.flatMap({ $0.sources[slot] ?? [] }) {
        requests[map.node(source.node)?.region ?? "", default: 0] += source.count
      }
      if !requests.isEmpty { receive(requests, of: slot) }
    }
  }

  private mutating func followOwnership(in map: RingMap) {
    departures = departures.filter { period - $0.value.lastPeriod < Self.departurePeriods }
    for slot in usage.keys where usage[slot]?.epoch != map.epoch(of: slot) {
      if attractingRegion(of: slot, in: map) != nil {
        departures[slot] = ((departures[slot]?.count ?? 0) + 1, period)
      }
      usage[slot] = nil
    }
    for slot in 0..<UInt16(clamping: map.slotCount)
    where map.owner(of: slot) == own && usage[slot] == nil {
      usage[slot] = Usage(epoch: map.epoch(of: slot), firstPeriod: period)
    }
  }

  private mutating func receive(_ requests: [String: Int], of slot: UInt16) {
    guard var next = usage[slot] else { invariantFailure("slot \(slot) is not observed") }
    let pause: Int = period - (next.lastPeriod ?? period)
    if pause > Self.idlePeriods { next.streak = 0 }
    for _ in 0..<min(pause, Self.idlePeriods) {
      next.weights = next.weights.mapValues { $0 * Self.decay }
    }
    next.weights.merge(requests.mapValues(Double.init), uniquingKeysWith: +)
    // The sum is sorted, so that its rounding does not depend on the dictionary's order.
    let total: Double = next.weights.values.sorted().reduce(0, +)
    let leader: String? = next.weights.first { $0.value >= Self.leadingShare * total }?.key
    next.streak = leader == next.leader ? next.streak + 1 : 1
    next.leader = leader
    next.lastPeriod = period
    next.lastRequests = requests.values.reduce(0, +)
    requestCount += next.lastRequests
    usage[slot] = next
  }

  /// Returns the other region that has had the slot's majority for long enough.
  private func attractingRegion(of slot: UInt16, in map: RingMap) -> String? {
    let needed: Int = Self.streaks[min(departures[slot]?.count ?? 0, Self.streaks.count - 1)]
    guard let known = usage[slot], known.streak >= needed else { return nil }
    return known.leader == map.node(own)?.region || known.leader == "" ? nil : known.leader
  }

  // MARK: exchanges

  /// Returns the slots to offer to each follower, the busiest first. `isHealthy`: a hand-over would not weaken the slot.
  public func offers(in map: RingMap, isHealthy: (UInt16) -> Bool) -> [NodeID: [Offer]] {
    var offers: [NodeID: [Offer]] = [:]
    let used: [(slot: UInt16, usage: Usage)] = candidates(in: map).filter {
      $0.usage.lastPeriod == period
    }
    for (slot, known) in used.sorted(by: { $0.usage.lastRequests > $1.usage.lastRequests }) {
      guard let region = attractingRegion(of: slot, in: map),
        let follower = map.followerSlice(of: slot).first(where: { map.node($0)?.region == region }),
        isHealthy(slot)
      else { continue }
      offers[follower, default: []].append(Offer(slot: slot, load: load(of: known)))
    }
    return offers.mapValues { Array($0.prefix(Self.offerLimit)) }
  }

  /// Returns the offered slots that this node takes, each followed by the spare slot that `owner` gets for it.
  public mutating func accept(
    _ offers: [Offer], from owner: NodeID, in map: RingMap, isHealthy: (UInt16) -> Bool
  ) -> [UInt16] {
    // The slots that were unused for the longest time go first.
    var spares: [(slot: UInt16, usage: Usage)] = candidates(in: map)
      .filter {
        map.followerSlice(of: $0.slot).contains(owner) && isSpare($0.slot, $0.usage, in: map)
      }
      .filter { isHealthy($0.slot) }
      .sorted { $0.usage.unusedSince < $1.usage.unusedSince }
    var exchanged: [UInt16] = []
    for offer in offers {
      // The other node's load does not rise, as it gets no slot that is busier than the one that it gives.
      guard measuredLoad + takenLoad.previous + takenLoad.current + offer.load <= Self.loadLimit,
        let place = spares.firstIndex(where: { load(of: $0.usage) <= offer.load })
      else { continue }
      takenLoad.current += offer.load
      exchanged += [offer.slot, spares.remove(at: place).slot]
    }
    return exchanged
  }

  /// A spare slot is idle, or is due to leave anyway. So no exchange takes a slot away from its users.
  private func isSpare(_ slot: UInt16, _ known: Usage, in map: RingMap) -> Bool {
    let needed: Int = known.lastPeriod == nil ? Self.observedPeriods : Self.idlePeriods
    return period - known.unusedSince >= needed || attractingRegion(of: slot, in: map) != nil
  }

  private func load(of known: Usage) -> Int {
    guard known.lastPeriod == period else { return 0 }
    let share: Int = measuredLoad * known.lastRequests / requestCount
    return min(share, Int(Double(known.lastRequests) * Self.requestLoadLimit))
  }

  private func candidates(in map: RingMap) -> [(slot: UInt16, usage: Usage)] {
    map.exchangeableSlots(of: own).compactMap { slot in
      usage[slot].flatMap { $0.epoch == map.epoch(of: slot) ? (slot, $0) : nil }
    }
  }
}

extension Limits {
  public static let demandPeriod: Interval = .seconds(10)
}
