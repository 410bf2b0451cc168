import ChannelMessages
import Grpc
import NodeCore

/// Sends an agent the policies that concern its attachments, each once for the whole stream. On the stream's loop.
final class PolicyPush {
  /// The attachments with equal interests need the same policies.
  struct Interest: Hashable {
    /// The agent's tenant, and the queue's.
    let tenant: String
    let host: String
    let isWorker: Bool
  }

  private struct Sent {
    let policy: TenantPolicy
    let attachment: UInt64
    let at: Instant
  }

  /// The end of an attachment discards its messages, so a policy that it has carried within this time is sent again.
  private static let deliveryTime: Interval = .seconds(30)
  private static let resendPause: Interval = .milliseconds(200)

  /// The session holds this object.
  private unowned let session: QueueSession
  /// The attachments that their queues have admitted. No set is empty.
  private var attachments: [Interest: Set<UInt64>] = [:]
  /// By tenant.
  private var sent: [String: Sent] = [:]
  private var isResendDue: Bool = false

  init(for session: QueueSession) { self.session = session }

  /// Precedes the attachment's first response.
  func add(_ attachment: UInt64, with interest: Interest) {
    attachments[interest, default: []].insert(attachment)
    if attachments[interest]?.count == 1 || isResendDue { announce(to: interest) }
  }

  func remove(_ attachment: UInt64, with interest: Interest) {
    guard attachments[interest]?.remove(attachment) != nil else { return }
    if attachments[interest]?.isEmpty == true { attachments[interest] = nil }
    let now: Instant = session.shard.loop.now.monotonic
    for (tenant, last) in sent
    where last.attachment == attachment && now - last.at < Self.deliveryTime {
      sent[tenant] = nil
      if exchange(&isResendDue, with: true) { continue }
      session.shard.loop.schedule(after: Self.resendPause) { [weak self] in self?.announce() }
    }
  }

  func announce() {
    isResendDue = false
    // A simulated run would not repeat the dictionary's own order.
    let ordered: [Interest] = attachments.keys.sorted {
      $0.host != $1.host ? $0.host < $1.host : $0.isWorker && !$1.isWorker
    }
    withExtendedLifetime(session) { for interest in ordered { announce(to: interest) } }
  }

  private func announce(to interest: Interest) {
    let policies: [String: TenantPolicy] = session.shard.node.rights.snapshot.table.policies
    var tenants: [String] = [interest.tenant, interest.host]
    if interest.isWorker, let terms = policies[interest.tenant]?.terms {
      tenants += Set(terms.callers.values.joined().map(\.who.tenant)).union(terms.partners.keys)
        .sorted()
    }
    for tenant in tenants {
      guard let policy = policies[tenant], policy != sent[tenant]?.policy,
        let number = attachments[interest]?.min(), let carrier = session.attachments[number]
      else { continue }
      sent[tenant] = Sent(policy: policy, attachment: number, at: session.shard.loop.now.monotonic)
      let bytes = tenant == interest.tenant ? policy.encodedForAgents : policy.encodedHead
      let response: QueueResponse = QueueResponse(kind: .policy, tenant: tenant, policy: bytes)
      if !session.send(response, on: carrier) {
        return carrier.end(Fault(.stalled), discarding: true)
      }
    }
  }
}

extension Shard {
  /// Sends the changed policies to the clients of queues.
  package func announcePolicies() {
    sessions.forEach { ($0 as? QueueSession)?.policies.announce() }
  }
}
