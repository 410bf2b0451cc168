package import Base

/// Bounds of an agent: each with its unit, and what happens when it is hit.
package enum AgentLimits {
  /// The pause of a channel's background work after a failure: the first, and the longest after more failures in a row.
  package static let shortestRest = Duration.seconds(1)
  package static let longestRest = Duration.seconds(60)

  /// With several addresses, a connection that says nothing for so long is asked whether it lives, and given up when it does
  /// not answer for as long again. With one address `AccessLimits.soleSilence` applies.
  package static let silence = Interval.seconds(5)
  /// Adds the time that a message of a channel needs at 50 kB/s. An agent cannot see a message move between nodes, and another
  /// attempt would begin at its first byte.
  package static func extend(_ timeout: Interval, forBytes bytes: Int) -> Interval {
    Interval(nanoseconds: timeout.nanoseconds + Int64(bytes / 50_000) * 1_000_000_000)
  }

  /// A call that waits for its retry looks this often whether the agent has moved.
  package static let moveCheck = Duration.milliseconds(100)

  /// Seconds between heartbeats at a registry: a third of the registration's life within these bounds.
  package static let heartbeatSeconds = 1.0...10.0
  /// How long the end of an agent waits for the registry to take its skills out; they expire by themselves otherwise.
  package static let farewell = Duration.seconds(2)
  /// Skills of one agent; bytes of an id or a tag. The registry's own bounds hold beside them.
  package static let skills = 256

  /// How long `create` waits for the log of a channel whose creator the token API does not know.
  package static let creatorCheck = Duration.seconds(3)
  /// How long `join` waits for the log of a channel that the directory has. Then the agent counts as a member.
  package static let seatCheck = Duration.seconds(3)

  /// Messages of one channel that `post` has put on their way and the relay has not answered; the next call waits.
  package static let posted = 256

  /// Key packages that are offered at once, at most; seconds until it is seen whether some were used.
  package static let keyPackages = 100
  package static let supplyPause = Duration.seconds(600)

  /// Requests to join other agents' channels that wait for the program, the oldest go first; seconds for which one stands.
  package static let offers = 64
  package static let offerSeconds: Int64 = 600

  /// Between two rounds that erase used keys and read messages, and look whether keys are to be updated.
  package static let upkeepPause = Duration.seconds(4)
  package static let keyUpdateIntervals = Duration.seconds(1)...Duration.seconds(3_650 * 86_400)

  /// An admin that has not invited leaves a join request to the inviter for so long, and up to as long again.
  package static let admissionDelay = Duration.seconds(2)

  /// Before a read position is told, so that one message tells of many reads.
  package static let readingDelay = Duration.milliseconds(200)
  /// Between two read positions of one agent: a second for each five members, so that a channel carries at most five a second.
  package static let membersASecond = 5
  /// Before the next running member takes out one that has left.
  package static let removalTurn = Duration.milliseconds(500)
  package static let removalTurns = 10

  /// A caller's stream to a queue is closed after so long without a call.
  package static let idleQueue = Interval.minutes(1)
  /// How long the end of a worker or caller waits for the relay to hear of it.
  package static let queueFarewell = Interval.seconds(2)
  /// How long a replica waits for a running worker to hand over a queue's secret.
  package static let secretWait = Duration.seconds(30)
  /// The handlers above a call, each waiting for the next; more: a failure of the type `TooDeep`.
  package static let callDepth: UInt32 = 64
  /// The children that a call's state has; more open ones: `too_large`.
  package static let children: Int = 1_000
  /// How long a worker waits for the cancellation of a child. A last turn then gives its slot back, and is attempted again.
  package static let childCancellation: Duration = .seconds(10)
  /// Callers use an endorsed queue key for this long beyond its interval, so a skill with offline workers accepts calls.
  package static let queueKeyGraceSeconds: Int64 = 30 * 86_400
  /// How long calls wait for a worker with a credential to replace the key of a replica that has none; then `unverified_skill`.
  package static let endorsementWait = Interval.seconds(2)
  /// The longest time from a call's submission to its replay limit: the longest deadline, then the life of a dead letter.
  package static let replayLimitSeconds = 2 * Limits.queueKeepSeconds
  /// Calls that a worker remembers at least, to recognise a replay; it forgets older ones at twice as many.
  package static let rememberedCalls = 100_000
  /// HPKE contexts of callers that a worker remembers; beyond, it forgets them all.
  package static let callSessions = 4_096
  /// Bytes of a handler's error that its caller gets.
  package static let failureBytes = 8 << 10
  /// Bytes of the name of that error's type, which is cut, and of its data, which is left out.
  package static let failureTypeBytes = 256
  package static let failureDataBytes = 64 << 10
  /// Bytes of a report of progress; a larger one is refused.
  package static let progressBytes = 4 << 10
  /// Bytes of an affinity key or a group; more: `bad_request`.
  package static let affinityBytes = 1 << 10
  /// The pause between heartbeats to a program with workers. A program that leaves one untaken for `stall`, or for half a lease
  /// if that is less, gets no calls.
  package static let programHeartbeat = Interval.milliseconds(250)
  package static let stall = Interval.seconds(2)
  /// The longest pause between two ticks of a hub without calls, and so between two heartbeats to its program.
  package static let idleTick = Interval.seconds(1)
  /// Calls wait so long for a skill's first worker, and calls and workers for a silent relay, before that is logged. A worker
  /// renews every 2 s at the least.
  package static let unservedWarning = Interval.seconds(2)
  package static let silenceWarning = Interval.seconds(4)
  /// The pause between two warnings about one condition.
  package static let warningPause = Interval.seconds(10)
  /// How long the end of a Swift worker waits for cancelled handlers, and `drain` for the stop hooks; then they run on alone.
  package static let handlerCleanup = Duration.seconds(5)
  package static let stopHooks = Duration.seconds(30)
}
