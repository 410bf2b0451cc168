import ClusterMessages
import Membership
package import NodeCore
import PeerRpc

/// Hosts the `ClusterClock`, and sets the node's `WallClock` by it. The answer to each packet of the membership has the peer's
/// clocks, so a cluster whose clocks agree makes no further calls.
package final class ClockHost: ClusterPart, @unchecked Sendable {
  /// The differences between the machines' clocks, for operators.
  package private(set) var machines = PeerClocks()
  private var clock = ClusterClock(machine: WallClock.readMachine())
  private var hasCompared = false
  /// The value of `clock.isEstablished` for loop 0, which answers packets.
  private let isEstablished = Guarded(false)

  private unowned let roster: Roster

  init(_ local: LocalNode, roster: Roster) {
    self.roster = roster
    super.init(local)
  }

  /// Returns the answer to a packet. From any thread.
  func answer() -> ClusterPacketResponse {
    ClusterPacketResponse(
      unixNs: Timestamp.now().nanoseconds,
      establishedUnixNs: isEstablished.value ? node.clock.now.nanoseconds : 0)
  }

  /// Takes the answer to a packet. Version 0.1.0 sends no clock, and versions before 0.5.0 no established time.
  func receive(_ answer: [UInt8], from peer: NodeID, asked: Instant) {
    hasCompared = true
    if let said = try? ClusterPacketResponse(decoding: answer), said.unixNs > 0 {
      let now = WallClock.readMachine()
      let machine = Instant(nanoseconds: said.unixNs)
      machines.receive(machine, from: peer, asked: asked, at: now)
      clock.receive(
        machine: machine, established: Instant(nanoseconds: said.establishedUnixNs), from: peer,
        asked: asked, at: now.monotonic)
    }
    decide()
  }

  /// Called at the start, and then each second.
  func review() {
    decide()
    if clock.isEstablished, clock.followsMachine { return }
    for peer in roster.linked.keys.sorted().shuffled().prefix(ClusterClock.mostVoters) {
      compare(with: peer) { _ in }
    }
  }

  /// Reads a peer's clocks with an empty packet. From any thread; `done` runs on the cluster's loop.
  package func compare(with peer: NodeID, _ done: @escaping @Sendable (Fault?) -> Void) {
    loop.post { [self] in
      let asked = loop.now.monotonic
      calls.ask(peer, .packet, [], timeout: .seconds(2)) { [self] result in
        if case .success(let answer) = result { receive(answer, from: peer, asked: asked) }
        done(result.fault)
      }
    }
  }

  private func decide() {
    loop.assertCurrent()
    // A node without a map is no majority, although it knows no other node.
    let others = map.value.nodes.count { $0.id != own && $0.state != .gone }
    let machine = WallClock.readMachine()
    let hasFollowed = clock.followsMachine
    clock.decide(machine: machine, nodes: map.value.version == 0 ? .max : others + 1)
    node.clock.pin(lead: clock.lead, isTrusted: hasCompared || clock.isEstablished)
    isEstablished.value = clock.isEstablished
    if clock.followsMachine == hasFollowed { return }
    if clock.followsMachine { return node.log.info("this machine's clock agrees with the cluster") }
    let ahead = (machine.lead.nanoseconds - clock.lead.nanoseconds) / 1_000_000_000
    node.log.warn(
      "this machine's clock differs from the cluster's time, which the node uses instead",
      ["ahead_seconds": .of(Int(ahead))])
  }
}
