public import ChannelMessages
internal import SkillRecords

extension CatalogueItem {
  /// The item without the schemas that are fetched on demand.
  public var withoutLargeSchemas: CatalogueItem {
    var item: CatalogueItem = self
    guard let schemas else { return item }
    if schemas.input.count > RecordLimits.gossipedSchemaBytes { item.schemas?.input = [] }
    if schemas.output.count > RecordLimits.gossipedSchemaBytes { item.schemas?.output = [] }
    return item
  }

  /// The name, the rights and the workers, which are listed when the record does not fit.
  public var withoutRecord: CatalogueItem {
    var item: CatalogueItem = self
    item.schemas = nil
    item.entry?.signed = nil
    item.entry?.exportDescription = ""
    item.entry?.exportTags = [:]
    return item
  }
}
