import AdminMessages
import BaseCrypto
import Digest
import NodeCore

/// Bounds of admin tokens.
enum AdminTokenLimits {
  /// Bytes of a name, which is part of the token and of its audit entries; a longer one is refused.
  static let nameBytes = 64
  /// The life of a read-only token, ten years as for API keys; more is cut.
  static let readOnlySeconds: Int64 = 315_360_000
  /// Tokens between one and the admin socket, as each adds its id; a token with so many makes no other.
  static let ancestors = 8
  /// Tokens on the list, which must fit into one call between nodes. Until the first eviction, further tokens work
  /// unlisted, and are revoked by their text. Revocations have as much space again, and are refused beyond.
  static let listed = 8_192
  /// How long an expired token stays on the list: longer than the clocks of nodes may differ.
  static let afterExpiry = Interval.seconds(2 * Limits.clusterClockSeconds)
}

/// The admin tokens that a cluster's evictions revoke.
///
/// An entry names its token's node, and a dropped signing key still verifies listed tokens. Tokens of version 0.4.0 name no
/// node and survive, unless they have no nonce. Before its eviction, a modified node can list a token under another node's id.
struct EvictedTokens {
  /// The ids of the evicted nodes.
  var nodeIDs: Set<String>
  /// An evicted node can compute the short tokens of these keys. Nodes of version 0.4.0 make such tokens, so the list is empty
  /// until the upgrade is complete.
  var keys: [SigningKey]

  func contains(_ entry: AdminTokenInfo) -> Bool {
    if nodeIDs.contains(entry.nodeID) { return true }
    return entry.mayBeShort
      && keys.contains { key in
        var short = AdminCredential(expires: entry.expiresUnixNs / 1_000_000_000, key: key)
        _ = short.sign(nonce: [])
        return short.id == entry.id
      }
  }
}

extension AdminTokenInfo {
  /// A short token's entry names no node. Nor does an entry that a node of version 0.4.0 has stored.
  var mayBeShort: Bool { nodeID.isEmpty && name.isEmpty && !readOnly && ancestors.isEmpty }
}

/// The admin tokens that a node knows of. Entries are only added or revoked, so lists merge in any order.
struct AdminTokenList: Sendable {
  private(set) var entries: [String: AdminTokenInfo] = [:]
  /// Equal for lists with the same tokens and revocations.
  private(set) var digest: UInt64 = 0

  /// Takes entries in; returns those that were news. A revocation is never undone.
  mutating func merge(_ offered: [AdminTokenInfo], at wall: Instant) -> [AdminTokenInfo] {
    var news: [AdminTokenInfo] = []
    for entry in offered where !Self.isStale(entry, wall) {
      let isRevocation = entry.revokedUnixNs != 0
      if let old = entries[entry.id] {
        let namesNode = old.nodeID.isEmpty && !entry.nodeID.isEmpty
        guard isRevocation || namesNode, old.revokedUnixNs == 0 else { continue }
        digest ^= Self.digest(old)
      } else if entries.count >= AdminTokenLimits.listed * (isRevocation ? 2 : 1) {
        continue
      }
      entries[entry.id] = entry
      digest ^= Self.digest(entry)
      news.append(entry)
    }
    return news
  }

  /// Forgets tokens that expired a while ago; returns their ids.
  mutating func expire(at wall: Instant) -> [String] {
    let stale = entries.values.filter { Self.isStale($0, wall) }
    for entry in stale {
      entries[entry.id] = nil
      digest ^= Self.digest(entry)
    }
    return stale.map(\.id)
  }

  /// When the token or one of its ancestors was revoked; nil: none was.
  func revocation(_ id: String, ancestors: [String]) -> Int64? {
    (ancestors + [id]).compactMap { entries[$0]?.revokedUnixNs }.first { $0 != 0 }
  }

  /// The rule from the first eviction on: the token and its ancestors are listed, and no eviction revokes any of them.
  func lists(_ token: AdminCredential, despite evicted: EvictedTokens) -> Bool {
    // An id has only 64 bits, so a forger must not be free to choose the token's rights too.
    guard let entry = entries[token.id], entry.expiresUnixNs / 1_000_000_000 == token.expires,
      entry.readOnly == token.isReadOnly, entry.ancestors == token.ancestors,
      !(token.isShort && !evicted.keys.isEmpty)
    else { return false }
    return token.lineage.allSatisfy { id in entries[id].map(evicted.contains) == false }
  }

  /// Returns the revocations that the list lacks for the evictions.
  func revocations(of evicted: EvictedTokens, at wall: Instant) -> [AdminTokenInfo] {
    entries.values.filter {
      $0.revokedUnixNs == 0 && !Self.isStale($0, wall) && evicted.contains($0)
    }.map { entry in
      var entry = entry
      entry.revokedUnixNs = wall.nanoseconds
      return entry
    }
  }

  /// The unexpired tokens, oldest first, each revoked if an ancestor is, or if an ancestor lacks a required entry.
  func shown(at wall: Instant, requiresListing: Bool = false) -> [AdminTokenInfo] {
    entries.values.filter { $0.expiresUnixNs > wall.nanoseconds }.map { entry in
      var entry = entry
      let isOrphan = requiresListing && entry.ancestors.contains { entries[$0] == nil }
      entry.revokedUnixNs =
        revocation(entry.id, ancestors: entry.ancestors) ?? (isOrphan ? entry.createdUnixNs : 0)
      return entry
    }.sorted { ($0.createdUnixNs, $0.id) < ($1.createdUnixNs, $1.id) }
  }

  /// The token with this id, or the only valid one with this name.
  func find(_ text: String, at wall: Instant, requiresListing: Bool = false) throws(Fault)
    -> AdminTokenInfo
  {
    if let entry = entries[text] { return entry }
    let named = shown(at: wall, requiresListing: requiresListing).filter {
      !text.isEmpty && $0.name == text
    }
    let valid = named.filter { $0.revokedUnixNs == 0 }
    if valid.count > 1 {
      throw Fault(.conflict, "\(valid.count) admin tokens have this name: give the id of one")
    }
    guard let entry = valid.first ?? named.last else {
      throw Fault(.notFound, "no admin token with this id or name is listed: give the token itself")
    }
    return entry
  }

  private static func isStale(_ entry: AdminTokenInfo, _ wall: Instant) -> Bool {
    entry.expiresUnixNs < wall.nanoseconds - AdminTokenLimits.afterExpiry.nanoseconds
  }

  private static func digest(_ entry: AdminTokenInfo) -> UInt64 {
    xxh64(Array(entry.id.utf8) + [entry.revokedUnixNs == 0 ? 0 : 1])
  }
}
