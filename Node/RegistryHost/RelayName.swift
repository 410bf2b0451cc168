import NodeCore
import SlotStore
import Tls

extension NodeContext {
  /// In table `meta`: what this relay is called when nothing in its settings says it.
  private static let relayNameKey = Array("cn".utf8)

  /// This relay's name among relays. Without a setting it would be the host's, and machines made from one image have one: so
  /// a directory that begins as a node of a cluster takes its certificate's name, and keeps it.
  func relayName() throws(Fault) -> String {
    let configured = settings.registry.relayID
    guard let cluster = settings.cluster, !settings.registry.isNamed else { return configured }
    if let stored = try store.get(.meta, key: Self.relayNameKey) {
      return String(decoding: stored, as: UTF8.self)
    }
    // One that was there before keeps the name that others know.
    guard try ClusterRows(store: store).identity() == nil,
      let tls = try? ClusterTlsContext(
        ClusterTlsContext.Files(directory: cluster.certDir, node: settings.nodeName)),
      !tls.own.name.isEmpty
    else { return configured }
    try store.write(
      WriteSet(meta: Self.relayNameKey, value: Array(tls.own.name.utf8)), synced: true)
    return tls.own.name
  }
}
