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

  /// Throws `conflict` if the node lacks the copy, and otherwise stores the node's policy. The node may have been restored, or
  /// the copy may be from a rehearsal: only the user knows which.
  ///
  /// Read `own` before asking the node, because another command on this machine writes the copy after its upload.
  func require(_ own: TenantPolicy?, at shown: TenantPolicy?) throws(Fault) {
    if let own, let path, own.isMissing(beside: shown) {
      let changes: [String] = own.terms.difference(
        from: shown?.terms ?? PolicyTerms(), owner: root.tenant)
      throw Fault(
        .conflict,
        "the node lacks serial \(own.serial) of the policy, which this machine has (\(Shown.changes(changes))). "
          + "If the node was restored, run `posthouse policy push`. If that policy is from a rehearsal, or from an earlier "
          + "tenant of this name, delete \(Shown.shellWord(path))")
    }
    if let shown { try keep(shown) }
  }

  /// Stores a policy that a node has, unless the copy is newer.
  func keep(_ policy: TenantPolicy) throws(Fault) {
    if let own = try read(), own == policy || own.isNewer(than: policy) { return }
    write(StandardBase64.encode(policy.encoded), suffix: "")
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

  func read() throws(Fault) -> TenantPolicy? {
    guard let path, CertificateFiles.exists(path),
      let saved = try readWhole(path, limit: 2 * CredentialLimits.joinedPolicyBytes)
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

extension Shown {
  /// The lines of a difference, for an error.
  static func changes(_ lines: [String]) -> String {
    "\(lines.count) changes: \(lines.prefix(10).joined(separator: "; "))"
  }
}

extension TenantPolicy {
  /// Whether a node with the policy `shown` lacks this one, or one of its rivals.
  func isMissing(beside shown: TenantPolicy?) -> Bool {
    guard let shown else { return true }
    return !branches.allSatisfy { own in shown.branches.contains { $0.continues(own) } }
  }
}
