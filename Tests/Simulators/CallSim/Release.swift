import AgentBase
package import Base
package import ChannelMessages
import Seeded

/// The options with which one version of a program serves the skill.
package struct Release: CustomStringConvertible {
  /// The values that suit a simulator's time limits. The first of each list holds when its option is not drawn.
  package struct Ranges {
    let leaseMilliseconds: [UInt64]
    let slots: [Int]
    let attempts: UInt32

    package init(leaseMilliseconds: [UInt64], slots: [Int], attempts: UInt32 = ampleAttempts) {
      self.leaseMilliseconds = leaseMilliseconds
      self.slots = slots
      self.attempts = attempts
    }
  }

  /// More than any run's faults can use up.
  package static let ampleAttempts = Limits.queueAttempts.upperBound

  /// The terms that the queue must get from a worker of this release.
  package var config = QueueConfig(keepSeconds: 3_600)
  package var leaseMilliseconds: UInt64
  package var isLeaseDefault = false
  package var slots: Int
  package private(set) var controlSlots: Int = 0
  package var grace = Interval.milliseconds(200)
  /// The pause of its retry policy; 0: it has none.
  package var retryMilliseconds: UInt64 = 0
  package var attemptTimeout: Interval?
  /// Its own checks refuse each call whose number has this divisor.
  private var refusedDivisor: Int?
  /// Every handler raises an error at once.
  package var isBroken = false
  /// The errors of a broken release are retryable.
  package var retriesErrors: Bool = false
  /// Only the options of the skill's record count here.
  private var record = ServeOptions()

  package var lease: Interval { .milliseconds(Int64(leaseMilliseconds)) }

  package var description: String {
    "(\(slots) + \(controlSlots) slots, \(config.maxAttempts) attempts, lease \(leaseMilliseconds) ms, "
      + "keep \(config.keepSeconds) s, "
      + "callers \(config.callers), rate \(config.rate), running \(config.maxRunning), waiting \(config.maxWaiting)"
      + (isBroken ? ", broken)" : ")")
  }

  var options: ServeOptions {
    var options = record
    options.isSupervised = true
    options.concurrency = slots
    options.controlSlots = controlSlots
    options.lease = lease.duration
    options.isLeaseDefault = isLeaseDefault
    options.attemptTimeout = attemptTimeout?.duration
    options.checks = refusedDivisor.map { "no multiple of \($0)" } ?? ""
    options.callers = config.callers
    options.attempts = Int(config.maxAttempts)
    options.keep = .seconds(config.keepSeconds)
    if config.idleSeconds > 0 { options.idleLife = .seconds(config.idleSeconds) }
    if config.rate > 0 { options.rate = config.rate }
    if config.maxRunning > 0 { options.maxRunning = Int(config.maxRunning) }
    if config.maxWaiting > 0 { options.maxWaiting = Int(config.maxWaiting) }
    if config.maxInput > 0 {
      options.maxInput = Int(config.maxInput)
      options.checks += " within \(config.maxInput)"
    }
    if retryMilliseconds > 0 {
      options.retry = RetryPolicy(
        initial: .milliseconds(retryMilliseconds), factor: 2, maximum: .seconds(2))
    }
    return options
  }

  /// Gives the release a listed record that has only this version.
  package mutating func list(version: String) {
    record = ServeOptions()
    record.version = version
  }

  /// The same release with sound handlers, and without limits for the whole skill.
  package var unhindered: Release {
    var release = self
    release.isBroken = false
    release.config.rate = 0
    release.config.maxRunning = 0
    release.config.maxWaiting = 0
    release.config.maxInput = 0
    return release
  }

  mutating func dropChecks() {
    refusedDivisor = nil
    record.inputSchema = nil
  }

  package func refuses(_ call: SimCall) -> Bool {
    if call.exceedsLimit(of: config) { return true }
    let breaksSchema = record.inputSchema != nil && call.number % 8 == 0
    return call.isErratic && (breaksSchema || refusedDivisor.map(call.number.isMultiple) == true)
  }

  private init(_ ranges: Ranges) {
    leaseMilliseconds = ranges.leaseMilliseconds[0]
    slots = ranges.slots[0]
    config.maxAttempts = ranges.attempts
  }

  /// Returns two releases, which differ in each option of the mix.
  static func drawPair(from mix: OptionMix, _ ranges: Ranges) -> [Release] {
    var pair = [Release(ranges), Release(ranges)]
    func draw<Value>(
      _ option: SimOption, oneIn chance: Int = 1, _ path: WritableKeyPath<Release, Value>,
      _ all: [Value]
    ) {
      guard mix.draws(option, oneIn: chance) else { return }
      for (index, value) in zip(pair.indices, all.shuffled(using: &mix.random)) {
        pair[index][keyPath: path] = value
      }
    }
    let schemas = [nil, #"{"type":"object"}"#]
    draw(.description, \.record.description, ["", "Echoes.", "Repeats its request."])
    draw(.tags, \.record.tags, [[:], ["tier": "free"], ["tier": "paid"]])
    draw(.version, \.record.version, ["", "1", "2"])
    draw(.examples, \.record.examples, [[], ["hello"]])
    draw(.inputSchema, \.record.inputSchema, schemas)
    draw(.outputSchema, \.record.outputSchema, schemas)
    draw(.isListed, \.record.isListed, [false, true])
    draw(.concurrency, \.slots, ranges.slots)
    draw(.lease, \.leaseMilliseconds, ranges.leaseMilliseconds)
    draw(.keep, \.config.keepSeconds, [0, 5, 600, 3_600, 86_400])
    draw(.idleLife, \.config.idleSeconds, [0, 2, 60])
    draw(.retry, \.retryMilliseconds, [0, 1, 1_500])
    draw(.attemptTimeout, \.attemptTimeout, [nil, .milliseconds(2_500), .seconds(6)])
    draw(.grace, \.grace, [.seconds(0), .milliseconds(500), .seconds(3)])
    draw(.callers, \.config.callers, [["*"], ["globex"], ["globex", "initech"]])
    draw(.attempts, \.config.maxAttempts, mix.random.oneIn(2) ? [1, 1] : [4, 5, 7])
    draw(.unequalCallers, \.config.callers, [[], ["globex"]])
    draw(.checks, \.refusedDivisor, [nil, 2, 3])
    // These hold calls back, and so would hide other bugs if half of all runs had each of them.
    draw(.unequalAttempts, oneIn: 2, \.config.maxAttempts, [1, 4])
    draw(.rate, oneIn: 2, \.config.rate, [0, 2.5, 5, 20])
    draw(.maxRunning, oneIn: 2, \.config.maxRunning, [0, 2, 4])
    draw(.maxWaiting, oneIn: 2, \.config.maxWaiting, [0, 3, 12])
    draw(.canary, oneIn: 2, \.isBroken, [false, true])
    draw(.maxInput, \.config.maxInput, [0, 15_000, 120_000])
    draw(.isLeaseDefault, \.isLeaseDefault, [false, true])
    draw(.controlSlots, \.controlSlots, [0, 1, 4])
    return pair
  }
}

extension QueueConfig {
  /// Whether the tenant may call the skill.
  package func admits(_ tenant: String) -> Bool {
    tenant == CallerProgram.ownTenant || callers.contains(tenant) || callers.contains("*")
  }
}
