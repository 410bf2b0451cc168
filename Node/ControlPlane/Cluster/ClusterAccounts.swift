package import NodeCore

/// The accounts, as the cluster's host uses them. On loop 0, unless a member says otherwise.
package protocol ClusterAccounts: AnyObject, Sendable {
  /// Whether the signing keys here are the cluster's. From any thread.
  var hasKeys: Guarded<Bool> { get }
  /// The node is restored from a backup, and waits for another's word.
  var isWithheld: Bool { get }
  /// Opens the revocation log to other nodes, or closes it.
  func openLog()
  func closeLog()
  func takeKeysBack(
    from others: [NodeID], replacing: Bool, _ done: @escaping @Sendable (_ isTaken: Bool) -> Void)
}
