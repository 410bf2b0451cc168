import Base
import CallRules
import ChannelMessages
import Codec
import GrpcMessages
import Seeded

/// The protobuf messages that an agent gets from a relay, with boundary numbers at every depth.
struct CallMessageTarget: FuzzTarget {
  static let name = "call-messages"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]

  init() {
    // The numbers of the fields that lead to each embedded message.
    let paths: [[UInt64]] = [
      [], [3], [15], [15, 2], [28], [31], [1], [2], [1, 2], [1, 3], [1, 6], [1, 1, 3],
    ]
    var random = SimRandom(seed: 2026)
    corpus = (0..<400).map { _ in
      let inner = random.pick(paths).reversed().reduce(random.boundaryFields(upTo: 10)) {
        body, field in
        varint(field << 3 | 2) + varint(UInt64(body.count)) + body
      }
      return inner + random.boundaryFields(upTo: 40)
    }
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    if let response = try? QueueResponse(decoding: input) {
      for var budget in [response.leaseBudget(), response.returnedBudget(queueLimit: 5).started()] {
        _ = budget.end(random.pick([.unopened, .interrupted, .vanished]))
        try check(budget.counted <= budget.starts, "more attempts count than have started")
      }
    }
    return try [
      roundTrip(QueueResponse.self, input), roundTrip(SessionFrame.self, input),
      roundTrip(CataloguePage.self, input),
      roundTrip(CatalogueDetails.self, input), roundTrip(HealthCheckResponse.self, input),
    ].contains(true)
  }
}
