internal import Base
internal import BaseCrypto
internal import Credentials
internal import DiskFiles

/// The newest policy of a root that this machine has seen at a node. Without it, a restored or dishonest relay could have the
/// root sign a change to an older policy, and so undo a revocation.
struct PolicyCopy {
  private let root: TenantRoot
  /// nil: the user has no home.
  private let directory: String?
  private let renderer: Renderer

  init(of root: TenantRoot, _ call: Call) {
    self.root = root
    directory = ContextFile.directory(call.environment).map { $0 + "/policies" }
    renderer = call.renderer
  }

  private var path: String? { directory.map { "\($0)/\(root.tenant)-\(root.fingerprint)" } }

  /// Returns the policy if it is complete, and this root's.
  func verified(_ bytes: [UInt8]) -> TenantPolicy? {
    guard let policy = try? TenantPolicy(decoding: bytes), policy.isComplete,
      policy.rootFingerprint == root.fingerprint, policy.tenant == root.tenant
    else { return nil }
    return policy
  }

  /// Returns the newer of a node's policy and the copy, and stores that one.
  @discardableResult
  func newest(with shown: TenantPolicy?) throws(Fault) -> TenantPolicy? {
    let stored: TenantPolicy? = try read()
    guard let shown, stored.map(shown.isNewer) ?? true else { return stored }
    write(StandardBase64.encode(shown.encoded), suffix: "")
    return shown
  }

  /// The highest serial that this machine has sent to a node, even one that has answered with an error. It is not used again,
  /// because that node could show the refused policy in place of the next one.
  var sentSerial: UInt64 {
    get {
      let saved: [UInt8] = path.flatMap { try? readWhole($0 + ".serial", limit: 64) } ?? []
      return UInt64(
        UInt32(String(decoding: saved, as: UTF8.self).removingScalars(where: \.isBlank)) ?? 0)
    }
    nonmutating set { if newValue > sentSerial { write("\(newValue)", suffix: ".serial") } }
  }

  private func write(_ line: String, suffix: String) {
    do throws(Fault) {
      guard let directory, let path else { throw Fault(.usage, "HOME is not set") }
      try Folder.make(directory)
      try SecretOutput(path + suffix).write(line)
    } catch {
      renderer.note(
        "This machine keeps no copy of the policy, so `policy push` cannot restore it: \(error)")
    }
  }

  private func read() throws(Fault) -> TenantPolicy? {
    guard let path, CertificateFiles.exists(path),
      let saved = try readWhole(path, limit: 2 * CredentialLimits.policyBytes)
    else { return nil }
    let text: String = String(decoding: saved, as: UTF8.self).removingScalars(where: \.isBlank)
    guard let policy = StandardBase64.decode(text).flatMap(verified) else {
      throw Fault(
        .usage,
        "\(path) is not a policy of this root: restore that file, or delete it to rely on the node")
    }
    return policy
  }
}
