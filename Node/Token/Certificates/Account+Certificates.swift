internal import Base
internal import Digest
internal import Rights

extension KeyRecord {
  /// Whether `credential create` has made the key. Only such a key is ever tied to certificates.
  var isOfCredential: Bool {
    isApiKey && label == "credential" && Scopes.agent.isSuperset(of: scopes)
  }
}

// The record of the certificates that each key was used with.
extension Account {
  /// A node of 0.3.0 leaves the rows of a dropped key behind, and they are ignored.
  mutating func put(_ seen: SeenCertificate, of key: RecordID) {
    guard keys[key] != nil else { return }
    var stored: SeenCertificate = seen
    stored.writtenSeenUnix = seen.lastSeenUnix
    certificates[key]?.removeAll { $0.id == seen.id }
    certificates[key, default: []].append(stored)
  }

  /// A node of 0.4.0 leaves the URL of a dropped certificate behind, and it is ignored.
  mutating func load(url: String, ofCertificate id: [UInt8], of key: RecordID) {
    guard let index = certificates[key]?.firstIndex(where: { $0.id == id }) else { return }
    certificates[key]?[index].url = url
  }

  /// Notes a sign-in in memory, also a refused one.
  mutating func noteUse(of seen: SeenCertificate, with key: RecordID, at now: Now) {
    guard let index = certificates[key]?.firstIndex(where: { $0.id == seen.id }) else { return }
    certificates[key]?[index].lastSeenUnix = now.wall.unixSeconds
  }

  /// Returns a presented certificate with the registration that its root has on the key.
  func registered(_ seen: SeenCertificate, with key: RecordID) -> SeenCertificate {
    var known: SeenCertificate = seen
    for other in certificates[key] ?? []
    where other.registration.rawValue > known.registration.rawValue && other.root == seen.root {
      known.registration = other.registration
    }
    return known
  }

  func isTied(_ key: KeyRecord, under policy: TenantPolicy?) -> Bool {
    key.isOfCredential
      && certificates[key.id]?.contains { policy != nil || $0.registration == .original } == true
  }

  /// Throws `forbidden` if a verified certificate belongs to another credential than a tied key does.
  func requireTie(of key: KeyRecord, to seen: SeenCertificate, under policy: TenantPolicy?)
    throws(Fault)
  {
    guard isTied(key, under: policy) else { return }
    let known: [SeenCertificate] = certificates[key.id, default: []].filter {
      $0.isVerified(under: policy)
    }
    guard let first = known.first,
      !known.contains(where: { $0.certificate.agent == seen.certificate.agent })
    else { return }
    throw .misfit(seen, keyOf: first.party.name)
  }

  /// Returns the rows that record a certificate: none if it is known and little has changed, and nil if there is no space.
  func recording(
    _ presented: SeenCertificate, with key: KeyRecord, under policy: TenantPolicy?, at now: Now
  ) -> [Mutation]? {
    let own: [SeenCertificate] = certificates[key.id] ?? []
    var seen: SeenCertificate = presented
    if let known = own.first(where: { $0.id == seen.id }) {
      seen.added = known.added
      seen.lastSeenUnix = max(seen.lastSeenUnix, known.lastSeenUnix)
      // A sign-in names only the expiry of its CAs.
      if seen.caFingerprints == nil, seen.caExpiresUnix == known.caExpiresUnix {
        seen.caFingerprints = known.caFingerprints
      }
      seen.url = seen.url ?? known.url
      let isSame: Bool =
        seen.registration == known.registration && seen.caExpiresUnix == known.caExpiresUnix
        && seen.caFingerprints == known.caFingerprints && seen.url == known.url
        && seen.lastSeenUnix - known.writtenSeenUnix < CertificateLimits.seenSeconds
      return isSame ? [] : [.putCertificate(record.id, key: key.id, seen)]
    }
    let put: Mutation = .putCertificate(record.id, key: key.id, seen)
    let renewals: [SeenCertificate] = own.filter { $0.lineage == seen.lineage }
    guard let newest = renewals.max(by: { $0.isOlder(than: $1) }) else {
      return space(for: seen, with: key, under: policy, at: now).map { $0 + [put] }
    }
    guard renewals.count >= CertificateLimits.renewals else { return [put] }
    // The holder of old certificates must not displace those that keep the key alive.
    let longest: SeenCertificate? = renewals.max {
      $0.certificate.expiresUnix < $1.certificate.expiresUnix
    }
    let spare: SeenCertificate? = renewals.filter { $0.id != newest.id && $0.id != longest?.id }
      .min { ($0.lastSeenUnix, $0.added) < ($1.lastSeenUnix, $1.added) }
    return spare.map { [.dropCertificate(record.id, key: key.id, id: $0.id), put] }
  }

  /// Returns the removals that make space for another credential; nil: there is none. No entry that is in use makes way.
  private func space(
    for seen: SeenCertificate, with key: KeyRecord, under policy: TenantPolicy?, at now: Now
  ) -> [Mutation]? {
    let isVerified: Bool = seen.isVerified(under: policy)
    func competes(_ other: SeenCertificate) -> Bool {
      other.isVerified(under: policy) == isVerified
    }
    let own: [SeenCertificate] = certificates[key.id, default: []].filter(competes)
    if own.isEmpty { return [] }
    if key.isOfCredential || key.binding != nil {
      return Set(own.map(\.lineage)).count < CertificateLimits.credentialsOfAgent ? [] : nil
    }
    let most: Int =
      isVerified ? CertificateLimits.verifiedOfTenant : CertificateLimits.unverifiedOfTenant
    if certificates.values.reduce(0, { $0 + $1.count(where: competes) }) < most { return [] }
    for id in certificates.keys.sorted() {
      guard let other = keys[id] else { continue }
      let isActive: Bool = other.isActive(now.wall)
      // A credential's key would be untied without its entries.
      if isActive, other.isOfCredential { continue }
      let spare: [SeenCertificate] = certificates[id, default: []].filter {
        competes($0) && (!isActive || $0.isRetired(at: now.wall.unixSeconds))
      }
      if spare.isEmpty { continue }
      return spare.prefix(CertificateLimits.renewals).map {
        .dropCertificate(record.id, key: id, id: $0.id)
      }
    }
    return nil
  }
}

extension Fault {
  static func misfit(_ seen: SeenCertificate, keyOf agent: String) -> Fault {
    Fault(
      .forbidden,
      "the certificate is for agent \(seen.certificate.agent), but the key or token is for \(agent)"
    )
  }
}
