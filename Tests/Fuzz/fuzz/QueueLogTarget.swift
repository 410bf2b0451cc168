import QueueSim
import Seeded

/// The pages, keys and checkpoints in a queue's log. Whatever they hold, the engine comes to rest or asks to be discarded.
struct QueueLogTarget: FuzzTarget {
  static let name = "queue-log"
  static let wantedShare = 100_000
  static let inputWeight: UInt64 = 10
  private let log = SampleLog()
  let corpus: [[UInt8]]

  init() { corpus = log.supplements }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    var bytes = Array(input)
    // Most changes of a nested number break the lengths around it, and get no further than the decoder.
    if random.oneIn(2) { bytes = changeField(in: corpus[origin], &random) }
    // libFuzzer names no origin, so a supplement of another kind looks for the place of that kind.
    let place = ([origin] + corpus.indices).first { corpus[$0].first == bytes.first } ?? origin
    let verdict = log.run(replacing: place, by: bytes)
    try check(verdict != .endless, "the queue's work does not end")
    try check(verdict == .accepted || bytes != corpus[place], "the sound log is refused")
    return verdict == .accepted
  }

  /// Drops, repeats or changes one field of a message, at any depth. Other bytes count as packed numbers.
  private func changeField(in message: [UInt8], _ random: inout SimRandom) -> [UInt8] {
    guard var fields = Field.split(message), !fields.isEmpty else {
      return changeNumber(in: message, &random)
    }
    let at = random.below(fields.count)
    switch random.below(16) {
    case 0: fields.remove(at: at)
    case 1: fields.append(fields[at])
    case _ where fields[at].isVarint: fields[at].value = changeNumber(in: fields[at].value, &random)
    case _ where fields[at].hasLength: fields[at].value = changeField(in: fields[at].value, &random)
    default: fields[at].value = random.bytes(fields[at].value.count)
    }
    return fields.flatMap(\.encoded)
  }

  private func changeNumber(in packed: [UInt8], _ random: inout SimRandom) -> [UInt8] {
    var rest = packed[...]
    for _ in 0..<random.below(packed.count { $0 < 0x80 }) { _ = rest.takeVarint() }
    let start = rest.startIndex
    let old = rest.takeVarint() ?? 0
    let choices = [old &+ 1, old &- 1, UInt64(random.below(100)), random.pick(Mutator.oddIntegers)]
    return Array(packed[..<start]) + varint(random.pick(choices)) + rest
  }
}

/// A field of a protobuf message.
private struct Field {
  let tag: UInt64
  var value: [UInt8]

  var isVarint: Bool { tag & 7 == 0 }
  var hasLength: Bool { tag & 7 == 2 }
  var encoded: [UInt8] { varint(tag) + (hasLength ? varint(UInt64(value.count)) : []) + value }

  /// Returns nil if the bytes are no message.
  static func split(_ message: [UInt8]) -> [Field]? {
    var rest = message[...]
    var fields: [Field] = []
    while let tag = rest.takeVarint() {
      let size: Int? =
        switch tag & 7 {
        case 0: rest.prefix { $0 >= 0x80 }.count + 1
        case 1: 8
        case 2: rest.takeVarint().map(Int.init(clamping:))
        default: nil
        }
      guard let size, size <= rest.count else { return nil }
      fields.append(Field(tag: tag, value: Array(rest.prefix(size))))
      rest = rest.dropFirst(size)
    }
    return rest.isEmpty ? fields : nil
  }
}

extension ArraySlice<UInt8> {
  fileprivate mutating func takeVarint() -> UInt64? {
    guard let last = firstIndex(where: { $0 < 0x80 }) else { return nil }
    defer { self = self[(last + 1)...] }
    return self[...last].reversed().reduce(0) { $0 << 7 | UInt64($1 & 0x7f) }
  }
}
