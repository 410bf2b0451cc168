import Base

/// The bounds of a worker that serves lanes.
enum WorkerLimits {
  /// Listed lanes that a worker attaches to; it ignores the rest. With its own lane and those that it is leaving, it has at most
  /// twice as many.
  static let lanes = 64
  /// Leases of one queue beyond the worker's slots, whose end the relay has yet to confirm. Further grants are left to expire.
  static let unconfirmedLeases = 2 * Limits.queueSlots
  /// How long a worker stays in a lane that is no longer listed. A new owner of the main queue lists no lane at first.
  static let laneGrace = Interval.seconds(30)
  /// How long a start waits for the worker's own lane after the main queue has accepted the worker.
  static let laneWait = Interval.seconds(2)
  /// The silence after which a worker starts without its main queue, or no longer counts its own lane as served.
  static let cutOff = Interval.seconds(3)
  /// The silence after which neither a drain nor a free slot waits for a queue.
  static let unreachable = Interval.seconds(1)
  /// How long a lease waits for a slot before it goes back: about what its return to a far queue costs.
  static let slotWait = Interval.milliseconds(200)
  /// After a queue has missed its turn, its leases wait for this long or not at all.
  static let longSlotWait = Interval.milliseconds(400)
  /// How long a slot stays free for a queue that stops answering.
  static let reservation = Interval.seconds(2)
  /// How long an offer stays lowered while slots keep becoming free.
  static let loweredOffer = Interval.seconds(2)
}
