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
  static let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])

  package var config = QueueConfig(identity: [1], keys: [key], keepSeconds: 3_600)
  package var listing = SkillListing()
  package var leaseMilliseconds: UInt64
  package private(set) var slots: Int
  package var grace = Interval.milliseconds(200)
  /// The pause of its retry policy; 0: it has none.
  private(set) var retryMilliseconds: UInt64 = 0
  private(set) var attemptTimeout: Interval?
  private(set) var record = SkillRecord()
  private(set) var schemas = SkillSchemas()

  package var lease: Interval { .milliseconds(Int64(leaseMilliseconds)) }

  package var description: String {
    "(\(slots) slots, \(config.maxAttempts) attempts, lease \(leaseMilliseconds) ms, keep \(config.keepSeconds) s)"
  }

  private init(_ ranges: Ranges) {
    leaseMilliseconds = ranges.leaseMilliseconds[0]
    slots = ranges.slots[0]
    config.maxAttempts = ranges.attempts
  }

  /// Returns two releases, which differ in each option of the mix.
  static func drawPair(of skill: QueueName, from mix: OptionMix, _ ranges: Ranges) -> [Release] {
    var pair = [Release(ranges), Release(ranges)]
    func draw<Value>(_ option: SimOption, _ path: WritableKeyPath<Release, Value>, _ all: [Value]) {
      guard mix.draws(option) else { return }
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
    // Not drawn: calls of a tenant that only one release admits. The queue leases them to any worker, and one of the other
    // release returns them, so a call with an affinity key waits beside a free worker until its deadline.
    draw(.callers, \.config.callers, [["*"], ["globex"], ["globex", "initech"]])
    // Not drawn: one attempt in only one release. The queue applies the newest limit to all workers, so that release would
    // start a call a second time. For the same reason, `CallLedger` holds each worker only to the higher limit.
    draw(.attempts, \.config.maxAttempts, mix.random.oneIn(2) ? [1, 1] : [4, 5, 7])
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
