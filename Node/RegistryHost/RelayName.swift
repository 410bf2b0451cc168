import NodeCore
import SlotStore
import Tls

extension NodeContext {
  /// In table `meta`: what this relay is called when nothing in its settings says it.
  private static let relayNameKey = Array("cn".utf8)

  /// This relay's name among relays. Without a setting it would be the host's, and machines made from one image have one: so
  /// a directory that begins as a node of a cluster takes its certificate's name, and keeps it.
  func relayName() throws(Fault) -> String {
    let settled = settings.registry.relayID
    guard let cluster = settings.cluster, !settings.registry.isNamed else { return settled }
    if let kept = try store.get(.meta, key: Self.relayNameKey) {
      return String(decoding: kept, as: UTF8.self)
    }
    // One that was there before keeps the name that others know.
    guard try ClusterRows(store: store).identity() == nil,
      let tls = try? ClusterTlsContext(
        ClusterTlsContext.Files(directory: cluster.certDir, node: settings.nodeName)),
      !tls.own.name.isEmpty
    else { return settled }
    try store.write(
      WriteSet(meta: Self.relayNameKey, value: Array(tls.own.name.utf8)), synced: true)
    return tls.own.name
  }
}
