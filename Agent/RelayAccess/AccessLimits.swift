package import Base

/// The bounds of an agent's way to its relay.
package enum AccessLimits {
  // MARK: races

  /// The time until the next address is tried beside a silent one (RFC 8305 section 5). It is shorter in a long list, whose last
  /// address starts after `raceSpread`. A guest's two races then take less than a second together.
  static let attemptDelay = Interval.milliseconds(250)
  static let raceSpread = Interval.milliseconds(400)
  /// The time until a remembered node is tried beside silent named addresses. A name may lead to a new cluster while the former
  /// one still runs, so a slow answer there must win. With `raceSpread`, it is less than `openWait` for the first such node.
  static let rememberedDelay = Interval.seconds(1)
  /// The time until WebSocket is tried beside a silent HTTP/2. A way that has worked before is probably only busy.
  static let fallbackDelay = Interval.milliseconds(500)
  static let provenFallbackDelay = Interval.seconds(2)
  /// The pause before a failed attempt is repeated, while its race waits for silent ones. It grows with each failure.
  static let attemptPauses = Interval.milliseconds(500)...Interval.seconds(2)
  /// How long a doubtful way waits for a better one.
  static let doubtWait = Interval.seconds(3)
  /// The pauses between the attempts to leave WebSocket for HTTP/2.
  static let upgradePauses = Interval.seconds(1)...Interval.minutes(5)
  /// The rest of an address that has failed: the first, and the longest after more failures in a row.
  static let rests = Interval.seconds(1)...Interval.seconds(60)
  /// A race without any answer is logged after this time.
  static let silenceWarning = Interval.seconds(4)
  /// The time for the answer to a probe, or to a request of the token API.
  static func answerTimeout(addresses: Int) -> Interval { .seconds(addresses > 1 ? 10 : 30) }
  /// An agent that opens waits so long for a sign of any server, and at most so long for the verdict on its settings.
  static let openWait = Interval.milliseconds(1_500)
  static let longestOpenWait = Interval.seconds(5)

  // MARK: connections

  /// With one address, a connection that says nothing for so long gets a PING, and is replaced when the answer takes as long
  /// again. The sum is what a changed IP address or a lost NAT binding costs.
  static let soleSilence = Interval.seconds(15)
  /// A connection to a registry that has had no call for so long is closed, where it would get a PING: gRPC servers commonly
  /// treat PINGs without calls as abuse. Longer than the pause between heartbeats.
  static let registryIdle = Interval.seconds(12)
  /// The time for an answer of the registry.
  static let registryTimeout = Interval.seconds(10)
  /// With several addresses, for the answer to a publish: longer than a node waits for the owner of a channel (10 s).
  static let answer = Interval.seconds(15)

  // MARK: the nearest node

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
  static let listPause = Interval.seconds(300)
  /// The longest pause between two questions whether the relay's list has changed. Replacing a node takes longer.
  static let revisionPause = Interval.seconds(10)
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

  /// After this many recent alarms, each further one doubles the heartbeats' grace, up to 16 times. One is
  /// forgiven in each period.
  static let freeAlarms = 2
  static let graceDoublings = 4
  static let alarmPeriod = Interval.seconds(30)
  /// The pauses between the searches for a nearer node that is down. One that has never answered gets up to `fullSurveyPause`.
  static let searchPauses = Interval.seconds(2)...Interval.seconds(5)
  /// An agent returns to a nearer node once that has served for so long. The time doubles, up to `betterFor`, with each return
  /// that follows another within `flapMemory`.
  static let returnAfter = Interval.seconds(3)
  static let flapMemory = Interval.minutes(2)

  // MARK: the bypass

  /// The pauses between the searches for a node with a quorum. They start anew after `flapMemory` without a search.
  static let bypassPauses = Interval.seconds(1)...Interval.seconds(16)
  /// The time in which that node must confirm its quorum. It grows with those pauses, as the node may only be slow.
  static let bypassTimeout = Interval.seconds(3)
  /// A bypass ends when the agent's own node has had its quorum for so long, in which that node learns the new owners.
  static let bypassLinger = Interval.seconds(3)
  /// The open questions about names, and the time that each name adds to the pause between two rounds of them.
  static let nameQuestions = 16
  static let namePause = Interval.milliseconds(20)

  // MARK: the token API

  /// A call of the token API is retried for this long while no node answers, or the tenant's node is down (502, 503, 504).
  /// A restart takes some seconds. After this time the call fails with its last error.
  package static let apiTimeout = Interval.seconds(30)
  /// The longest pause between two tries.
  static let apiPause = Interval.seconds(2)
  /// A safe call without an answer for so long has the addresses race again.
  static let overtakeDelay = Interval.milliseconds(400)
  /// Seconds that the relay is asked to park a call: under the 30 s after which common proxies give up.
  static let waitSeconds: Int64 = 25
  /// The calls that are parked at once; further waits poll.
  package static let parkedCalls = 4_096
  /// The questions for the addresses of a node that has just started; they spread with the nodes' syncs, one a second.
  static let addressTries = 20
  static let addressPause = Interval.milliseconds(250)
  /// The time for the answer to a request with the other scheme.
  static let schemeProbe = Interval.seconds(2)
  /// The first pause after `rate_limited`, which is the default rate's interval, and the longest, by which a budget refills.
  static let backoffs = Interval.milliseconds(20)...Interval.seconds(1)
}
