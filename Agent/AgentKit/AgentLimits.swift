internal import Base

/// Bounds of an agent: each with its unit, and what happens when it is hit.
enum AgentLimits {
  /// Rest of an address that failed: the first, and the longest after more failures in a row.
  static let shortestRest = Duration.seconds(1)
  static let longestRest = Duration.seconds(60)

  /// With several addresses, a connection that says nothing for so long is asked whether it lives, and given up when it does
  /// not answer for as long again. With one address `soleSilence` applies.
  static let silence = Interval.seconds(5)

  /// With several addresses, for the answer to a publish: longer than a node waits for the owner of a channel (10 s).
  static let answer = Interval.seconds(15)

  /// An agent leaves a working route only for one that is faster by both margins in every survey for this long.
  static let betterBy = Interval.milliseconds(20)
  static let betterByPercent: Int64 = 30
  static let betterFor = Interval.seconds(60)
  /// The pause between heartbeats, the wait for one, and the wait for the survey that a missed one starts. Their sum is the time
  /// to leave a silent node, and leaves room for a new connection within 3 s.
  static let heartbeatPause = Interval.milliseconds(600)
  static let heartbeatGrace = Interval.milliseconds(350)
  static let urgentSurveyWait = Interval.milliseconds(700)
  /// A routine survey's wait for silent routes, and any survey's wait while no route has answered.
  static let surveyWait = Interval.seconds(2)
  static let longestSurvey = Interval.seconds(5)
  /// Health checks per route and survey. The fastest counts; the first includes the handshakes.
  static let surveySamples = 5
  /// Surveys at an agent's start that may move it without the 60 s; measurements that are kept for each route.
  static let openingSurveys = 3
  static let retainedSurveys = 6
  /// Between surveys of routes known to be better, between surveys of all routes, and between fetches of the relay's list.
  static let surveyPause = Interval.seconds(10)
  static let fullSurveyPause = Interval.minutes(5)
  static let listPause = Duration.seconds(300)
  /// Listed nodes that an agent measures; further ones are ignored.
  static let listedRelays = 16
  /// A route on which calls fail so often within this time is avoided for as long, unless its node says that it is sound.
  static let routeFailures = 3
  static let routeRest = Interval.seconds(60)
  /// Between two questions for the fitness of the node in use.
  static let fitnessPause = Interval.seconds(2)
  /// An agent leaves an isolated node for a farther one when that has answered for so long. After a cut, an agent may reach
  /// other regions some seconds before its node does.
  static let fartherAfter = Interval.seconds(10)
  /// While other near nodes are silent too, only this alarm moves an agent farther away. It comes 6 s after the first.
  static let alarmsBeforeFarther = 3
  /// A call that waits for its retry looks this often whether the agent has moved.
  static let moveCheck = Duration.milliseconds(100)

  /// For an answer of the token API: with one address, with several.
  static let apiSeconds: Int64 = 30
  static let apiSecondsOfMany: Int64 = 10
  /// How long a call of the token API is repeated while no node answers, or the one that has the tenant is away (502, 503, 504):
  /// a node that starts again needs some seconds. Then the call throws what came last.
  static let apiTimeout = Duration.seconds(30)
  /// The longest pause between two tries.
  static let apiPause = Duration.seconds(2)
  /// For an answer of the registry.
  static let registrySeconds: Int64 = 10
  /// Seconds between heartbeats at a registry: a third of the registration's life within these bounds.
  static let heartbeatSeconds = 1.0...10.0
  /// How long the end of an agent waits for the registry to take its skills out; they expire by themselves otherwise.
  static let farewell = Duration.seconds(2)
  /// Skills of one agent; bytes of an id or a tag. The registry's own bounds hold beside them.
  static let skills = 256

  /// How long `create` waits for the log of a channel whose creator the token API does not know.
  static let creatorCheck = Duration.seconds(3)
  /// How long `join` waits for the log of a channel that the directory has. Then the agent counts as a member.
  static let seatCheck = Duration.seconds(3)

  /// Messages of one channel that `post` has put on their way and the relay has not answered; the next call waits.
  static let posted = 256

  /// Key packages that are offered at once, at most; seconds until it is seen whether some were used.
  static let keyPackages = 100
  static let supplyPause = Duration.seconds(600)

  /// Requests to join other agents' channels that wait for the program, the oldest go first; seconds for which one stands.
  static let offers = 64
  static let offerSeconds: Int64 = 600

  /// Between two rounds that erase used keys and read messages, and look whether keys are to be updated.
  static let upkeepPause = Duration.seconds(4)
  static let keyUpdateIntervals = Duration.seconds(1)...Duration.seconds(3_650 * 86_400)

  /// An admin that has not invited leaves a join request to the inviter for so long, and up to as long again.
  static let admissionDelay = Duration.seconds(2)

  /// Before a read position is told, so that one message tells of many reads.
  static let readingDelay = Duration.milliseconds(200)
  /// Between two read positions of one agent: a second for each five members, so that a channel carries at most five a second.
  static let membersASecond = 5
  /// Before the next running member takes out one that has left.
  static let removalTurn = Duration.milliseconds(500)
  static let removalTurns = 10

  /// A caller's stream to a queue is closed after so long without a call.
  static let idleQueue = Interval.minutes(1)
  /// How long the end of a worker or caller waits for the relay to hear of it.
  static let queueFarewell = Interval.seconds(2)
  /// How long a replica waits for a running worker to hand over a queue's secret.
  static let secretWait = Duration.seconds(30)
  /// How long callers use an endorsed queue key beyond its interval, so that a skill whose workers are away still takes calls.
  static let queueKeyGraceSeconds: Int64 = 30 * 86_400
  /// How long calls wait for a worker with a credential to replace the key of a replica that has none; then `unverified_skill`.
  static let endorsementWait = Interval.seconds(2)
  /// The longest time from a call's submission to its replay limit: the longest deadline, then the life of a dead letter.
  static let replayLimitSeconds = 2 * Limits.queueKeepSeconds
  /// Calls that a worker remembers at least, to recognise a replay; it forgets older ones at twice as many.
  static let rememberedCalls = 100_000
  /// HPKE contexts of callers that a worker remembers; beyond, it forgets them all.
  static let callSessions = 4_096
  /// Bytes of a handler's error that its caller gets.
  static let failureBytes = 8 << 10
  /// Bytes of the name of that error's type, which is cut, and of its data, which is left out.
  static let failureTypeBytes = 256
  static let failureDataBytes = 64 << 10
  /// Bytes of a report of progress; a larger one is refused.
  static let progressBytes = 4 << 10
  /// Bytes of an affinity key or a group; more: `bad_request`.
  static let affinityBytes = 1 << 10
  /// The pause between heartbeats to a program with workers. A program that leaves one untaken for `stall`, or for half a lease
  /// if that is less, gets no calls.
  static let programHeartbeat = Interval.milliseconds(250)
  static let stall = Interval.seconds(2)
  /// Calls wait so long for a skill's first worker, and calls and workers for a silent relay, before that is logged. A worker
  /// renews every 2 s at the least.
  static let unservedWarning = Interval.seconds(2)
  static let silenceWarning = Interval.seconds(4)
  /// The pause between two warnings about one condition.
  static let warningPause = Interval.seconds(10)
  /// How long the end of a Swift worker waits for cancelled handlers, and `drain` for the stop hooks; then they run on alone.
  static let handlerCleanup = Duration.seconds(5)
  static let stopHooks = Duration.seconds(30)
}
