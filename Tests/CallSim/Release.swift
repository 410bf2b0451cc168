package import Base
package import ChannelMessages
import Codec
import Seeded
import SkillRecords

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
  package static let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])

  package var config = QueueConfig(identity: [1], keys: [key], keepSeconds: 3_600)
  package var listing = SkillListing()
  package var leaseMilliseconds: UInt64
  package private(set) var slots: Int
  package var grace = Interval.milliseconds(200)
  /// The pause of its retry policy; 0: it has none.
  private(set) var retryMilliseconds: UInt64 = 0
  private(set) var attemptTimeout: Interval?
  /// Its own checks refuse each call whose number has this divisor.
  private var refusedDivisor: Int?
  /// Every handler raises an error at once.
  package var isBroken = false
  private(set) var record = SkillRecord()
  private(set) var schemas = SkillSchemas()

  package var lease: Interval { .milliseconds(Int64(leaseMilliseconds)) }

  package var description: String {
    "(\(slots) slots, \(config.maxAttempts) attempts, lease \(leaseMilliseconds) ms, keep \(config.keepSeconds) s, "
      + "callers \(config.callers), rate \(config.rate), running \(config.maxRunning), waiting \(config.maxWaiting)"
      + (isBroken ? ", broken)" : ")")
  }

  /// Equal for releases that refuse the same calls.
  var checksum: UInt64 { UInt64(1 + schemas.input.count + 100 * (refusedDivisor ?? 0)) }

  /// The same release with sound handlers, and without limits for the whole skill.
  package var unhindered: Release {
    var release = self
    release.isBroken = false
    release.config.rate = 0
    release.config.maxRunning = 0
    release.config.maxWaiting = 0
    return release
  }

  package func refuses(_ call: SimCall) -> Bool {
    let breaksSchema = !schemas.input.isEmpty && call.number % 8 == 0
    return call.isErratic && (breaksSchema || refusedDivisor.map(call.number.isMultiple) == true)
  }

  private init(_ ranges: Ranges) {
    leaseMilliseconds = ranges.leaseMilliseconds[0]
    slots = ranges.slots[0]
    config.maxAttempts = ranges.attempts
  }

  /// Returns two releases, which differ in each option of the mix.
  static func drawPair(of skill: QueueName, from mix: OptionMix, _ ranges: Ranges) -> [Release] {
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
    let schemas = [[], Array(#"{"type":"object"}"#.utf8)]
    draw(.description, \.record.description, ["", "Echoes.", "Repeats its request."])
    draw(.tags, \.record.tags, [[:], ["tier": "free"], ["tier": "paid"]])
    draw(.version, \.record.version, ["", "1", "2"])
    draw(.examples, \.record.examples, [[], ["hello"]])
    draw(.inputSchema, \.schemas.input, schemas)
    draw(.outputSchema, \.schemas.output, schemas)
    draw(.isListed, \.listing.unlisted, [false, true])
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
    for index in pair.indices where !pair[index].listing.unlisted { pair[index].list(as: skill) }
    return pair
  }

  private mutating func list(as skill: QueueName) {
    record.name = skill.description
    record.inputDigest = SkillSchemas.digest(of: schemas.input)
    record.outputDigest = SkillSchemas.digest(of: schemas.output)
    listing.signed = SignedSkillRecord(
      record: record.encoded(), identity: config.identity, signature: [1])
    listing.schemas = schemas
  }
}

extension QueueConfig {
  /// Whether the tenant may call the skill.
  package func admits(_ tenant: String) -> Bool {
    tenant == CallerProgram.ownTenant || callers.contains(tenant) || callers.contains("*")
  }
}
