internal import Base
internal import BaseCrypto
internal import FoundationEssentials
internal import Loop
internal import P2P
internal import P2PHost
internal import Report

/// Agents find each other without being told: on the same network by mDNS, those of one user on this machine by files. Each
/// daemon keeps one with its addresses, named by its peer id, in `~/.agentanycast/near`; whoever starts connects to those that
/// are there.
final class Neighbours: @unchecked Sendable {
  private let folder: String
  private let connector: PeerConnector
  private let log: Log
  /// Others on the network; nil when nobody there could connect.
  private var network: LocalPeers?
  private let isOpen: Bool
  private var own: String { "\(folder)/\(connector.host.id)" }

  init(_ settings: SidecarSettings, _ connector: PeerConnector, _ log: Log) {
    folder = settings.nearPath
    isOpen = settings.isOpen
    self.connector = connector
    self.log = log
  }

  /// Shows the own addresses, then connects to others. On the loop, once the daemon listens.
  func begin() {
    if showAddresses() { meetFiles() }
    beginNetwork()
  }

  private func beginNetwork() {
    if !isOpen { return }
    network = LocalPeers(connector.host) { [connector] peer, places in
      if connector.link(to: peer) == nil, connector.peers.count < Limits.anycastNeighbours {
        connector.reach(peer, at: places.withoutNames) { _ in }
      }
    }
  }

  /// Shows the new addresses, and looks for peers on the new network.
  func receiveAddressChange() {
    showAddresses()
    network?.close()
    beginNetwork()
  }

  /// Returns false when the file cannot be written.
  @discardableResult private func showAddresses() -> Bool {
    let places = connector.host.addresses.map(\.description).joined(separator: "\n")
    do throws(Fault) {
      try Folder.make(folder)
      try PrivateFile.write(own, Array(places.utf8))
    } catch {
      log.warn("agents on this machine do not see this one", ["why": .of(error)])
      return false
    }
    return true
  }

  private func meetFiles() {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
    for name in names.sorted().prefix(Limits.anycastNeighbours) {
      guard let peer = try? PeerID(name), peer != connector.host.id else { continue }
      meet(peer)
    }
  }

  private func meet(_ peer: PeerID) {
    let places = addresses(of: peer)
    connector.reach(peer, at: places) { [folder, log] reason in
      guard let reason else { return }
      log.debug("a neighbour is gone", ["peer": .of(peer), "why": .of(reason)])
      // Left over from a daemon that was killed; a living one would have answered.
      try? FileManager.default.removeItem(atPath: "\(folder)/\(peer)")
    }
  }

  /// Where a daemon of this machine listens; empty when there is none of that name.
  func addresses(of peer: PeerID) -> [Multiaddr] {
    guard let bytes = try? PrivateFile.read("\(folder)/\(peer)", limit: 16 << 10) else { return [] }
    return String(decoding: bytes, as: UTF8.self).split(separator: "\n").compactMap {
      try? Multiaddr(String($0))
    }.withoutNames
  }

  func close() { try? FileManager.default.removeItem(atPath: own) }
}
