import DataPlane
import NodeCore
package import Token
package import TrustMessages

// These reports on this node's accounts go to `posthouse check` and the metrics.
extension TokenHost {
  /// This node's tenants that are near a limit or have reached it. On loop 0.
  package var limitUses: [LimitUse] {
    accounts.limitUses(
      at: loop.now, stored: { limitKeeper?.stored($0) ?? 0 },
      skills: { (plane.skillQuota.count(of: $0), plane.skillQuota.limit(of: $0)) })
  }

  /// On loop 0.
  package var certificateSurvey: CertificateSurvey { accounts.surveyCertificates(at: loop.now) }

  /// Tenants that are not deleted.
  package var tenantCount: Int { accounts.tenantCount }

  /// On loop 0.
  package var issuerReports: [TrustIssuerReport] { accounts.issuerReports(at: loop.now) }

  /// nil: another node has the peers' accounts, or the cluster has no name. On loop 0.
  package var peers: TrustPeers? {
    accounts.knows(.federation) ? accounts.peers(at: loop.now) : nil
  }
}
