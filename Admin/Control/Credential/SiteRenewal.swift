internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Checks
internal import Credentials
internal import Settings
internal import Trust

/// Gives a renewed credential its cluster's present CAs and nodes. Only an operator's connection is asked, because the thief of
/// an old CA's key could answer at the credential's URL.
enum SiteRenewal {
  /// Renewing requires no node, so a failure changes nothing.
  static func update(_ terms: inout CredentialTerms, of tenant: String, _ call: Call) throws(Fault)
  {
    let embedded: [Certificate] = try RelaySite(terms).caCertificates
    let hasClusterCA: Bool = embedded.contains { $0.cluster != nil }
    let updatesCAs: Bool = hasClusterCA && !call.parsed.has("--ca")
    let updatesUrl: Bool = terms.url?.hasPrefix("https:") == true && !call.parsed.has("--url")
    guard updatesCAs || updatesUrl, !call.parsed.has("--offline") else { return }
    let timeout: Interval = try call.interval("--timeout") ?? RenewalNodes.timeout
    do throws(Fault) {
      let link: any AdminLink = try call.link()
      let status: AdminNodeStatus = try link.call(
        AdminService.getStatus, AdminGetStatusRequest(), timeout: timeout)
      let cas: [[UInt8]]? =
        updatesCAs ? EmbeddedCAs.updated(embedded.map(\.der), to: status.edgeCaList) : nil
      let own = AdminCredentialGroup(url: terms.url ?? "", hasClusterCa: hasClusterCA)
      let url: String? = updatesUrl ? presentUrl(for: own, status, link, timeout, call) : nil
      if cas == nil, url == nil { return }
      // The node may belong to another cluster of the same name.
      let isOwn: Bool =
        if let id = terms.apiKey.flatMap(keyID) {
          try OperatorKeys(link: link, tenant: tenant, timeout: timeout).key(id) != nil
        } else {
          RelayUrl.isAny(of: own.url, among: status.edgeUrls + status.credentialUrls)
        }
      guard isOwn else { throw Fault(.notFound, "the node does not know the credential") }
      terms.url = url ?? terms.url
      guard let cas else { return }
      terms.authorityPem = CACertificates.pem(cas)
      call.renderer.note("The credential gets the cluster's present CA.")
    } catch {
      guard updatesCAs else { return }
      call.renderer.note(
        "The credential keeps its CA. If the cluster has a new CA, renew on one of its nodes, or pass --ca."
      )
    }
  }

  /// Returns nil if the credential keeps its URL.
  private static func presentUrl(
    for credential: AdminCredentialGroup, _ status: AdminNodeStatus, _ link: any AdminLink,
    _ timeout: Interval, _ call: Call
  ) -> String? {
    guard let url = RelayUrl.ofCluster(status),
      let members: AdminListNodesResponse = try? link.call(
        AdminService.listNodes, AdminListNodesRequest(), timeout: timeout)
    else { return nil }
    let reach = CredentialReach(members, status)
    guard reach.isElsewhere(credential) else {
      return reach.renewedUrl(of: credential, adding: url)
    }
    call.renderer.note(
      "The credential keeps its URL, which names no node of this cluster. To move it here, pass --url \(url)."
    )
    return nil
  }
}
