import AgentBase
import Base
import BaseCrypto
import Credentials
import MLSCrypto

import class Report.Lock

/// The newest policy that an agent has seen of each root, and the floors under their serials. Any thread may use it.
///
/// The key is the signer, and not the name under which the relay has shown a policy. So no spelling of a tenant's cluster leads
/// back to an older policy.
final class KnownPolicies: Sendable {
  struct Signer: Hashable {
    /// The tenant without its cluster.
    let tenant: String
    let root: String

    init(tenant: String, root: String) {
      self.tenant = QualifiedName(tenant)?.name ?? tenant
      self.root = root
    }

    init(of certificate: AgentCertificate) {
      self.init(tenant: certificate.tenant, root: certificate.rootFingerprint)
    }

    init(of policy: TenantPolicy) { self.init(tenant: policy.tenant, root: policy.rootFingerprint) }

    fileprivate var row: String { "/policy/\(root)/\(tenant)" }
  }

  struct Entry {
    var policy: TenantPolicy?
    /// The highest serial that a certificate of this root has named.
    var floor: UInt64 = 0
  }

  private struct State {
    /// The entries of the roots that the agent trusts, or has trusted in this run.
    var trusted: [Signer: Entry] = [:]
    /// The encoded heads of other roots. A node sends each head once, perhaps before the agent trusts its root.
    var spare: [Signer: (serial: UInt64, head: [UInt8])] = [:]
    var spareBytes: Int = 0
    var onFloor: (@Sendable (String) -> Void)?
  }

  /// All spare heads are dropped when they exceed this size.
  private static let mostSpareBytes: Int = 4 << 20

  private let store: any HostStore
  private let warn: @Sendable (String) -> Void
  private let state: Lock<State> = Lock(State())

  init(_ store: any HostStore, warn: @escaping @Sendable (String) -> Void) {
    self.store = store
    self.warn = warn
  }

  /// `report` gets the tenant whose floor has risen above its policy, on any thread.
  func watchFloors(_ report: (@Sendable (String) -> Void)?) {
    state.withLock { $0.onFloor = report }
  }

  /// Returns the entry of a root that the agent trusts. The first question reads the directory and the spare head.
  func entry(ofTrusted signer: Signer) -> Entry {
    if let entry = state.withLock({ $0.trusted[signer] }) { return entry }
    let stored: Entry = load(signer)
    let spare: [UInt8]? = state.withLock { state in
      state.trusted[signer] = state.trusted[signer] ?? stored
      return state.spare[signer]?.head
    }
    if let spare, let policy = try? TenantPolicy(decoding: spare) { _ = add(policy) }
    return state.withLock { $0.trusted[signer] } ?? stored
  }

  /// A row that cannot be read counts as the floor 1, so that the agent does not go on without any policy.
  private func load(_ signer: Signer) -> Entry {
    do throws(AgentError) {
      guard let row = try store.secret(in: signer.row) else { return Entry() }
      return Entry(policy: try? TenantPolicy(decoding: row.readable(0..<row.count)), floor: 1)
    } catch {
      return Entry(floor: 1)
    }
  }

  /// Returns whether the policy of a trusted root has changed. A full disk does not delay a revocation.
  func add(_ policy: TenantPolicy) -> Bool {
    let signer = Signer(of: policy)
    var failure: AgentError?
    let isAccepted: Bool = state.withLock { state in
      guard let entry = state.trusted[signer] else {
        Self.setAside(policy, in: &state)
        return false
      }
      let next: TenantPolicy = entry.policy?.joined(with: policy) ?? policy
      if next == entry.policy { return false }
      state.trusted[signer]?.policy = next
      // The write is inside the lock, so that an older policy cannot overwrite a newer one.
      do throws(AgentError) {
        try store.set(signer.row, secret: Secret(next.encoded))
      } catch {
        failure = error
      }
      return true
    }
    if let failure { warn("cannot persist the policy of \(policy.tenant): \(failure.text)") }
    return isAccepted
  }

  private static func setAside(_ policy: TenantPolicy, in state: inout State) {
    let signer = Signer(of: policy)
    guard policy.serial > state.spare[signer]?.serial ?? 0 else { return }
    state.spareBytes += policy.encodedHead.count - (state.spare[signer]?.head.count ?? 0)
    if state.spareBytes > mostSpareBytes {
      state.spare = [:]
      state.spareBytes = policy.encodedHead.count
    }
    state.spare[signer] = (policy.serial, policy.encodedHead)
  }

  /// Takes the floor from a certificate of a trusted root.
  func raiseFloor(to certificate: AgentCertificate) {
    let signer = Signer(of: certificate)
    let serial: UInt64 = certificate.policySerial
    guard serial > entry(ofTrusted: signer).policy?.serial ?? 0 else { return }
    let report: (@Sendable (String) -> Void)? = state.withLock { state in
      guard serial > state.trusted[signer]?.floor ?? 0 else { return nil }
      state.trusted[signer]?.floor = serial
      return state.onFloor
    }
    report?(signer.tenant)
  }
}
