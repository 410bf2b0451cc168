import Base
import Digest
import ManagedTls
import Seeded

/// The target reads the rosters that managed nodes exchange, with a correct checksum.
struct KeyRosterTarget: FuzzTarget {
  static let name: String = "key-roster"
  let corpus: [[UInt8]]
  let words: [[UInt8]] = []
  private let own: KeyRoster

  init() {
    let wall: Instant = Instant.zero + .seconds(1_800_000_000)
    let first: KeyRoster.Member = valid(
      try? .init(key: sha256(utf8: "n1"), node: NodeID(1), name: "n1", hosts: ["a.example", "::1"]))
    own = valid(try? KeyRoster(cluster: "prod", first: first, life: .minutes(3), at: wall))
    var next: KeyRoster = own
    try? next.replaceCA(generation: 1, at: wall)
    corpus = [own, next].map { $0.encoded.dropLast(32) }
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    guard let read = try? KeyRoster(decoding: Array(input) + sha256(input)) else { return false }
    var merged: KeyRoster = own
    try? merged.merge(read, from: NodeID(1))
    try check((try? KeyRoster(decoding: merged.encoded)) == merged, "a merged roster is invalid")
    return true
  }
}
