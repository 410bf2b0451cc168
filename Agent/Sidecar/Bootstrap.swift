internal import Base
internal import Loop
internal import P2P
internal import P2PHost
internal import Report

/// Keeps connections to the peers that the settings name, and has those among them that are relays pass peers on to this daemon.
/// One that is lost is dialled again, after a pause that grows.
final class Bootstrap: @unchecked Sendable {
  private let connector: PeerConnector
  private let log: Log
  private let addresses: [PeerID: [Multiaddr]]
  private let usesRelays: Bool
  private var pauses: [PeerID: Int64] = [:]
  private var reserving: Set<PeerID> = []
  /// This daemon can be reached through one relay more.
  var onRelay: (() -> Void)?

  init(_ settings: SidecarSettings, _ connector: PeerConnector, _ log: Log) {
    self.connector = connector
    self.log = log
    usesRelays = settings.usesRelays
    let named = settings.bootstrap.compactMap { address in address.peer.map { ($0, address) } }
    addresses = Dictionary(grouping: named, by: \.0).mapValues { $0.map(\.1) }
  }

  func begin() { for peer in addresses.keys where peer != connector.host.id { reach(peer) } }

  func receiveLost(_ peer: PeerID) { if addresses[peer] != nil { reach(peer) } }

  private func reach(_ peer: PeerID) {
    let pause = pauses[peer] ?? 0
    connector.host.loop.schedule(after: .seconds(pause)) { [weak self] in
      guard let self else { return }
      connector.reach(peer, at: addresses[peer] ?? []) { [weak self] reason in
        guard let self else { return }
        pauses[peer] = Limits.anycastRedialSeconds.lowerBound
        guard let reason else { return reserve(at: peer) }
        let next = max(pause * 2, Limits.anycastRedialSeconds.lowerBound)
        pauses[peer] = min(next, Limits.anycastRedialSeconds.upperBound)
        log.warn("a bootstrap peer is not reached", ["peer": .of(peer), "why": .of(reason)])
        reach(peer)
      }
    }
  }

  /// Asks once; the host renews the reservation, and asks again when it is lost.
  private func reserve(at peer: PeerID) {
    guard usesRelays,
      let address = addresses[peer]?.first(where: { $0.transport != nil }),
      reserving.insert(peer).inserted
    else { return }
    _ = try? connector.host.listen(through: address) { [weak self] reason in
      guard let self else { return }
      if let reason {
        log.debug("a bootstrap peer relays nothing", ["peer": .of(peer), "why": .of(reason)])
      } else {
        log.info("reachable through a relay", ["relay": .of(peer)])
        onRelay?()
      }
    }
  }
}
