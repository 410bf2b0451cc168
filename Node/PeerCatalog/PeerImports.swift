public import Base
public import ChannelMessages
internal import Codec
internal import SkillItems
public import TrustMessages

/// Follows one peer's `ExportFeed`, and decides which of its skills are in this cluster's catalogue. Times are monotonic.
public struct PeerImports: Sendable {
  /// For the next poll.
  public private(set) var cursor = ""
  /// Whether the next page is worth asking for at once.
  public private(set) var hasMore = false
  /// Whether this cluster has suspended the peer.
  public var isSuspended = false
  /// The bytes of the records and schemas that are held.
  public private(set) var recordBytes: Int = 0

  private let peer: String
  /// The names of its exports at this cluster, oldest first.
  private var names: [String] = []
  /// The keys of both are among `names`, which bounds them. The export of an unlisted skill has no item.
  private var exportsByName: [String: TrustExport] = [:]
  private var listed: [String: CatalogueItem] = [:]
  /// The sizes of the records that did not fit. Their skills are listed by name alone.
  private var omitted: [String: Int] = [:]
  /// Rises with each page that may have changed an item.
  private var revision: Int = 0
  /// The exports that the peer has named and not sent yet; nil: it has not answered this node.
  private var awaited: Set<String>?
  private var revoked = RevokedGuests()
  /// The time of its last page, or else when this node began to poll it.
  private var heardAt: Instant
  /// Refused polls since its last page.
  private var refusals = 0

  public init(of peer: String, at now: Instant) {
    self.peer = peer
    heardAt = now
  }

  /// All its exports to this cluster, oldest first, whether or not their skills are listed.
  public var exports: [TrustExport] { names.compactMap { exportsByName[$0] } }

  /// The number of skills whose records did not fit.
  public var omittedCount: Int { omitted.count }

  /// While it stays the same, so do the answers of `items` and `keeps`.
  public func version(at now: Instant) -> Int { isCallable(at: now) ? revision : -1 }

  /// The items that belong in the catalogue, in no order.
  public func items(at now: Instant) -> [CatalogueItem] {
    isCallable(at: now) ? Array(listed.values) : []
  }

  /// Whether an item of this name stays in the catalogue. After a failover, the former owner's items stay until the peer has
  /// answered for them.
  public func keeps(_ name: String, at now: Instant) -> Bool {
    isCallable(at: now) && (listed[name] != nil || awaited?.contains(name) ?? true)
  }

  private func isCallable(at now: Instant) -> Bool {
    !isSuspended && refusals < PeerCatalogLimits.refusals
      && now - heardAt < .seconds(Int64(Limits.originTimeoutSeconds))
  }

  /// The peer has refused this cluster's credential, as it then does those of this cluster's agents.
  public mutating func receiveRefusal() { refusals += 1 }

  /// Applies a page, and returns the skills that are left out for their invalid items.
  /// Throws `bad_request` for an export that the peer has not named; the next poll then starts from the beginning.
  /// Throws `too_large` for a page past `PeerCatalogLimits.pageBytes`.
  /// `mostBytes` bounds the growth of `recordBytes`.
  public mutating func receive(_ page: TrustCatalogPage, mostBytes: Int = .max, at now: Instant)
    throws(Fault)
    -> [(skill: String, why: Fault)]
  {
    let isBare = page.cursor.isEmpty
    if !isBare { try Self.checkSize(of: page) }
    let offered = page.offers.compactMap(\.export).map { name(of: $0.skill) }
    let named = isBare ? offered : page.skills?.names.map(name(of:))
    guard offered.isEmpty || Set(named ?? names).isSuperset(of: offered) else {
      cursor = ""
      throw Fault(.badRequest, "the catalog has an export that is not among its `skills`")
    }
    if named != nil || page.revoked != nil || !offered.isEmpty || awaited?.isEmpty != true {
      revision += 1
    }
    if let named { keepOnly(named) }
    awaited = page.hasMore ? awaited?.subtracting(offered) ?? [] : []
    if revoked.update(isBare ? [] : page.revoked?.names, exports: names.count) {
      for (name, export) in exportsByName { listed[name]?.denied = revoked.among(export.callers) }
    }
    hasMore = page.hasMore && !isBare && !offered.isEmpty
    cursor = page.cursor
    heardAt = now
    refusals = 0
    var invalid: [(skill: String, why: Fault)] = []
    for offer in page.offers {
      guard let export = offer.export else { continue }
      do throws(Fault) {
        try put(export, item: isBare ? nil : offer.item, mostBytes: mostBytes)
      } catch {
        invalid.append((export.skill, error))
      }
    }
    // The peer sends everything again once the omitted records fit.
    if !page.hasMore, !omitted.isEmpty, omitted.values.reduce(recordBytes, +) <= mostBytes {
      cursor = ""
    }
    return invalid
  }

  private static func checkSize(of page: TrustCatalogPage) throws(Fault) {
    var size = 0
    for var offer in page.offers.dropLast() {
      // The exporter has measured it with this cluster's name, which may be shorter than its own.
      offer.export?.peer = ""
      size += offer.encodedSize
      guard size < PeerCatalogLimits.pageBytes else {
        throw Fault(.tooLarge, "the catalog's page exceeds \(PeerCatalogLimits.pageBytes) bytes")
      }
    }
  }

  private mutating func keepOnly(_ named: [String]) {
    var present = Set<String>()
    names = named.filter { present.insert($0).inserted }
    exportsByName = exportsByName.filter { present.contains($0.key) }
    for name in listed.keys.filter({ !present.contains($0) }) { unlist(name) }
    awaited = present.subtracting(exportsByName.keys)
  }

  /// `bytes` nil: the peer is of version 0.2.0 and has no records, so the export alone is listed.
  /// It is then unverified and without workers, and even guests that the peer has revoked see it.
  private mutating func put(_ export: TrustExport, item bytes: [UInt8]?, mostBytes: Int)
    throws(Fault)
  {
    let name = name(of: export.skill)
    exportsByName[name] = export
    let bound: Int = max(mostBytes, recordBytes)
    unlist(name)
    var item = CatalogueItem(entry: CatalogueEntry())
    if let bytes {
      if bytes.isEmpty { return }
      item = try CatalogueItem(offered: bytes, for: export.skill)
    }
    item.apply(export, as: name)
    item.denied = revoked.among(export.callers)
    if recordBytes + Self.recordBytes(of: item) > bound {
      omitted[name] = Self.recordBytes(of: item)
      item = item.withoutRecord
    }
    recordBytes += Self.recordBytes(of: item)
    listed[name] = item
  }

  private mutating func unlist(_ name: String) {
    omitted[name] = nil
    if let item = listed.removeValue(forKey: name) { recordBytes -= Self.recordBytes(of: item) }
  }

  private static func recordBytes(of item: CatalogueItem) -> Int {
    (item.entry?.signed?.encodedSize ?? 0) + (item.schemas?.encodedSize ?? 0)
  }

  private func name(of skill: String) -> String { QualifiedName(skill, at: peer).description }
}
