internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Credentials
internal import Settings
internal import Trust

/// Credentials and cards embed CAs. These functions bring the CAs of a managed cluster among them up to date.
enum EmbeddedCAs {
  /// Returns `embedded` with the cluster's CAs replaced by `present`; nil: that changes nothing, or none of them is the
  /// cluster's. All certificates are DER.
  static func updated(_ embedded: [[UInt8]], to present: [[UInt8]]) -> [[UInt8]]? {
    func cluster(of der: [UInt8]) -> String? { (try? Certificate(der: der))?.cluster }
    guard let own = present.first.flatMap(cluster) else { return nil }
    let others: [[UInt8]] = embedded.filter { cluster(of: $0) != own }
    guard others.count < embedded.count, Set(present + others) != Set(embedded) else { return nil }
    return present + others
  }

  /// Gives a renewed credential its cluster's present CAs. Only an operator's connection is asked, because the thief of an
  /// old CA's key could answer at the credential's URL. Renewing requires no node, so a failure changes nothing.
  static func update(_ terms: inout CredentialTerms, of tenant: String, _ call: Call) throws(Fault)
  {
    let embedded: [Certificate] = try RelaySite(terms).caCertificates
    guard !call.parsed.has("--ca"), !call.parsed.has("--offline"),
      embedded.contains(where: { $0.cluster != nil })
    else { return }
    let timeout: Interval = try call.interval("--timeout") ?? RenewalNodes.timeout
    do throws(Fault) {
      let link: any AdminLink = try call.link()
      let status: AdminNodeStatus = try link.call(
        AdminService.getStatus, AdminGetStatusRequest(), timeout: timeout)
      guard let next = updated(embedded.map(\.der), to: status.edgeCaList) else { return }
      // The node may belong to another cluster of the same name.
      let isOwn: Bool =
        if let id = terms.apiKey.flatMap(keyID) {
          try OperatorKeys(link: link, tenant: tenant, timeout: timeout).key(id) != nil
        } else {
          RelayUrl.isAny(of: terms.url ?? "", among: status.edgeUrls)
        }
      guard isOwn else { throw Fault(.notFound, "the node does not know the credential") }
      terms.authorityPem = CACertificates.pem(next)
      call.renderer.note("The credential gets the cluster's present CA.")
    } catch {
      call.renderer.note(
        "The credential keeps its CA. If the cluster has a new CA, renew on one of its nodes, or pass --ca."
      )
    }
  }
}
