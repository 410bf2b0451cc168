import Base
import Queue
import Store
import Testing

@testable import Engine
@testable import QueueHost

@Suite("Reads of a queue's log", .timeLimit(.minutes(5))) struct LogReaderTests {
  private static let channel = ChannelRef(
    id: ChannelID(high: 1, low: 1), family: .skytale, name: "acme//echo", org: "acme",
    tenant: TenantID(1), archived: true)

  /// Ten entries of 10 kB each, whose bytes are those of their sequences.
  private static func record(from first: UInt64) -> [UInt8] {
    var bytes: [UInt8] = []
    let header = RecordHeader(
      first: first, count: 10, ownership: 1, slotIndex: first, wall: .zero, previous: RecordHash())
    let writer = RecordWriter(header, into: &bytes)
    for sequence in first..<first + 10 {
      let frame = Bytes([UInt8](repeating: UInt8(truncatingIfNeeded: sequence), count: 10_005))
      writer.append(
        Publication(frame: frame, hasSuffix: false, type: 0), generation: 0, tenant: .none,
        to: &bytes)
    }
    _ = writer.finish(channel.id, in: &bytes)
    return bytes
  }

  @Test("return only what is asked for, within their bounds, and pass a gap") func reads() throws {
    let folder = try TestFolder()
    var options = StoreOptions()
    options.createIfMissing = true
    let store = try Store(path: folder.path + "/data", options: options)
    defer { try? store.close() }
    // The log has 10 to 309, with a damaged record at 200, and 1,000 to 1,009.
    var set = WriteSet()
    for first in Array(stride(from: UInt64(10), through: 300, by: 10)) + [1_000] {
      let record = first == 200 ? [0] : Self.record(from: first)
      set.put(.records, key: RecordKey.key(Self.channel.id, first), value: record)
    }
    try store.write(set, synced: false)
    func read(_ read: LogRead) throws -> [UInt64] {
      let entries = try LogReader(channel: Self.channel, store: store).read(read)
      #expect(entries.allSatisfy { $0.bytes.count == 10_000 && $0.bytes[0] == $0.sequence % 256 })
      return entries.map(\.sequence)
    }
    let cases: [(LogRead, [UInt64])] = [
      (.start(of: 15..<1_010), Array(15..<42)), (.start(of: 198..<200), [198, 199]),
      (.start(of: 500..<1_002), [1_000, 1_001]), (.start(of: 500..<600), []),
      (.end(of: 10..<1_000), Array(283..<310)), (.end(of: 212..<214), [212, 213]),
      (.end(of: 500..<600), []),
      (.entries([5, 12, 19, 20, 199, 215, 500, 1_009, 2_000]), [12, 19, 20, 199, 215, 1_009]),
      (.entries(Array(10..<190)), Array(10..<115)),
    ]
    for (asked, sequences) in cases { #expect(try read(asked) == sequences, "\(asked)") }
    let fault = #expect(throws: Fault.self) { try read(.entries([205])) }
    #expect(fault?.code == .damaged)
  }
}
