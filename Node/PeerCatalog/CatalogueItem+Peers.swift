internal import Base
internal import ChannelMessages
internal import Codec
internal import SkillRecords
internal import TrustMessages

extension CatalogueItem {
  /// The part that crosses between clusters. One cluster's callers mean nothing in the other, and are not its business.
  var withoutRights: CatalogueItem {
    CatalogueItem(
      entry: CatalogueEntry(signed: entry?.signed, regions: entry?.regions ?? []), schemas: schemas)
  }

  /// Reads the item that a peer offers for a skill. Agents check its signature.
  init(offered bytes: [UInt8], for skill: String) throws(Fault) {
    guard bytes.count <= PeerCatalogLimits.itemBytes else {
      throw Fault(.tooLarge, "the item of \(skill) exceeds \(PeerCatalogLimits.itemBytes) bytes")
    }
    guard let queue = QueueName(skill), let sent = try? CatalogueItem(decoding: bytes),
      let entry = sent.entry
    else { throw Fault(.badRequest, "the item of \(skill) is malformed") }
    let record = try entry.signed?.decodeRecord(of: queue) ?? SkillRecord()
    guard entry.regions.count <= PeerCatalogLimits.regions,
      entry.regions.allSatisfy(\.hasValidName),
      Set(entry.regions.map(\.region)).count == entry.regions.count
    else { throw Fault(.badRequest, "the regions of \(skill) are malformed") }
    self = sent.withoutRights
    self.entry?.regions = entry.regions.filter { $0.workers > 0 }
      .map { RegionWorkers(region: $0.region, workers: min($0.workers, PeerCatalogLimits.workers)) }
      .sorted { $0.region < $1.region }
    if let given = sent.schemas {
      schemas = try SkillSchemas(
        input: Self.inlined(given.input, digest: record.inputDigest),
        output: Self.inlined(given.output, digest: record.outputDigest))
    }
  }

  /// A schema that is too large for gossip is left out, and fetched when an agent asks for it.
  private static func inlined(_ schema: [UInt8], digest: [UInt8]) throws(Fault) -> [UInt8] {
    if schema.isEmpty || schema.count > RecordLimits.gossipedSchemaBytes { return [] }
    guard SkillSchemas.digest(of: schema) == digest else {
      throw Fault(.badRequest, "a schema does not match the skill's record")
    }
    return schema
  }

  /// Gives the item its name at this cluster, and the export's callers and text.
  mutating func apply(_ export: TrustExport, as name: String) {
    entry?.name = name
    entry?.callers = export.callers.isEmpty ? ["*"] : export.callers
    entry?.exportDescription = export.description
    entry?.exportTags = export.tags
    agents = export.agents
  }
}

extension RegionWorkers {
  fileprivate var hasValidName: Bool {
    region.utf8.count <= PeerCatalogLimits.regionBytes
      && region.unicodeScalars.allSatisfy { $0.properties.generalCategory != .control }
  }
}
