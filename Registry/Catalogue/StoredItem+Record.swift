internal import Base
internal import ChannelMessages
internal import Codec
internal import Registry
internal import SkillItems

// In a catalogue, the bytes of an item are the body of its record.
extension StoredItem {
  init(_ item: CatalogueItem, named name: String) {
    let document: [UInt8] = item.encoded()
    self.init(item, inLast: document.count, of: Record.body(name, document: document))
  }

  /// nil: the record is a tombstone, or has no item of that name.
  init?(_ record: Record, named name: String) {
    guard let document = record.document, let item = try? CatalogueItem(decoding: document),
      item.entry?.name == name
    else { return nil }
    self.init(item, inLast: document.count, of: record.body)
  }

  var fitsInRecord: Bool { bytes.count <= Record.documentBytes }
}
