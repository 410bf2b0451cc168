import Base
import ChannelMessages
import Codec
import Report
import SkillSearch
import Stemmer

/// Times the catalogue's index for bench/search_peer.py. Each line of standard input has fields between tabs, and gets a
/// line with its nanoseconds and a count:
///
///     put NAME DESCRIPTION EXAMPLE...   the skills in the index; every tenant may call them
///     search TENANT WORDS PATTERN       the results of the first page
///     memory                            the resident bytes
@main struct Program {
  static func main() throws {
    var index = SkillSearch(stem: Stemmer.stem)
    while let line = readLine() {
      let fields = line.utf8.split(separator: UInt8(ascii: "\t"), omittingEmptySubsequences: false)
        .map { String(decoding: $0, as: UTF8.self) }
      let start = Timestamp.monotonic()
      let count = try run(fields, on: &index)
      print((Timestamp.monotonic() - start).nanoseconds, count)
    }
  }

  private static func run(_ fields: [String], on index: inout SkillSearch) throws -> Int {
    switch (fields[0], fields.count) {
    case ("put", 3...):
      let record = SkillRecord(
        name: fields[1], description: fields[2], examples: Array(fields[3...]))
      let signed = SignedSkillRecord(
        record: record.encoded(), identity: Array(repeating: 1, count: 32),
        signature: Array(repeating: 2, count: 64))
      let entry = CatalogueEntry(
        name: record.name, signed: signed, regions: [RegionWorkers(workers: 1)], callers: ["*"])
      index.put(CatalogueItem(entry: entry))
      return index.count
    case ("search", 4):
      let query = CatalogueQuery(words: fields[2], pattern: fields[3])
      return try index.search(query, by: Viewer(tenant: fields[1])).hits.count
    case ("memory", 1): return ProcessFacts.residentBytes()
    default: throw Fault(.badRequest, "unknown command: \(fields)")
    }
  }
}
