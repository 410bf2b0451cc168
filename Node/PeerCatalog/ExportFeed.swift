internal import ChannelMessages
internal import Codec
public import SkillItems
public import TrustMessages

/// Numbers the changes of the exports to one peer, so that a poll transfers only what the peer lacks.
///
/// Each poll compares the present state with the last one, so no cause of a change has to be reported here. A feed is not
/// persisted: after a restart or a failover it has another epoch, and the peer starts from the beginning.
public struct ExportFeed: Sendable {
  private struct Row {
    var export: TrustExport
    /// Shares its bytes with the catalogue; nil: the skill is not listed.
    var item: StoredItem?
    /// No two rows have the same.
    var version: UInt64
  }

  private let epoch: String
  /// By skill.
  private var rows: [String: Row] = [:]
  /// The keys of `rows`, oldest export first. A peer learns of a withdrawal from this list, which takes no tombstones.
  private var skills = TrustNames()
  private var revoked = TrustNames()
  /// That of the latest change. Versions start at 1, so a peer without a cursor gets both lists of names.
  private var version: UInt64 = 1
  private var skillsVersion: UInt64 = 1
  private var revokedVersion: UInt64 = 1

  /// `epoch`: a random number.
  public init(epoch: UInt64) { self.epoch = String(epoch, radix: 16) }

  /// Takes all present exports and revoked guests. `lookUp` returns a skill's item in this cluster's catalogue.
  public mutating func receive(_ all: TrustCatalogPage, lookUp: (String) -> StoredItem?) {
    let exports = all.offers.compactMap(\.export)
    for export in exports {
      let item: StoredItem? = lookUp(export.skill)
      if let row = rows[export.skill], row.export == export,
        row.item == item || row.item?.decoded().withoutRights == item?.decoded().withoutRights
      {
        rows[export.skill]?.item = item
        continue
      }
      let row = Row(export: export, item: item, version: nextVersion())
      rows[export.skill] = row
    }
    if !exports.lazy.map(\.skill).elementsEqual(skills.names) {
      skills.names = exports.map(\.skill)
      let present = Set(skills.names)
      rows = rows.filter { present.contains($0.key) }
      skillsVersion = nextVersion()
    }
    if let names = all.revoked, !names.names.hasSameBytes(as: revoked.names) {
      revoked = names
      revokedVersion = nextVersion()
    }
  }

  /// The oldest changes after a cursor. Any text that is no cursor of this feed stands for the beginning.
  public func page(since cursor: String, bytes: Int = PeerCatalogLimits.pageBytes)
    -> TrustCatalogPage
  {
    let known = version(of: cursor)
    var page = TrustCatalogPage(cursor: "\(epoch)-\(version)")
    if skillsVersion > known { page.skills = skills }
    if revokedVersion > known { page.revoked = revoked }
    var size = 0
    for row in rows.values.filter({ $0.version > known }).sorted(by: { $0.version < $1.version }) {
      if size >= bytes {
        page.cursor = "\(epoch)-\(row.version - 1)"
        page.hasMore = true
        break
      }
      let offer = TrustOffer(
        export: row.export, item: row.item?.decoded().withoutRights.encoded() ?? [])
      size += offer.encodedSize
      page.offers.append(offer)
    }
    return page
  }

  private func version(of cursor: String) -> UInt64 {
    let parts = cursor.split(separator: "-")
    guard parts.count == 2, parts[0] == epoch, let known = UInt64(parts[1]), known <= version
    else { return 0 }
    return known
  }

  private mutating func nextVersion() -> UInt64 {
    version += 1
    return version
  }
}
