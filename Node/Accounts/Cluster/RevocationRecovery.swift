import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import SlotStore
import Token

/// The first start on a backup. Before the node serves, it takes from the others what no slot has: the map, the highest base,
/// signing keys, revoked admin tokens and withdrawn grants. The accounts in its slots are for `LossReviewHost`.
///
/// The node warns while no other has answered. It also warns if one that answers was restored or has lost its disk too, and has
/// not read this node's revocation log since its own start.
package final class RevocationRecovery: AccountsPart, @unchecked Sendable {
  /// On a node that was restored from a backup: the nodes that were not
  /// asked yet what ended since, and get no word of the tenants here before.
  private(set) var unheard: Set<NodeID> = []
  private var askingRevoked: Set<NodeID> = []
  /// How often a node could not be asked.
  private var missed: [NodeID: Int] = [:]
  private var hasHeardAny = false
  /// The node serves nothing until somebody answers.
  private(set) var isWithheld = false
  /// A node that has answered was restored or has lost its disk too.
  private var mayLackRevocations = false
  private var highestHeard: UInt64 = 0
  private var whenAsked: (() -> Void)?
  /// The highest base (`SlotLoss`) that each node has heard from this one.
  private var spreadBases: [NodeID: UInt64] = [:]

  /// The most that clocks of nodes may differ.
  private static let allowanceNanoseconds: Int64 = 86_400_000_000_000

  /// The time that a start waits for the others; a later answer is still used.
  private static let startTimeout = Interval.seconds(8)

  private var isRestored: Bool { node.restoration.value?.revocations == .unasked }

  private var witnesses: [NodeID] { tokens.witnesses }

  private var knowledge: Restoration.Revocations {
    hasHeardAny && !mayLackRevocations ? .known : .missing
  }

  /// Holds back what other nodes ask of slots and tenants here, until one of them has answered.
  /// Before this node listens to them.
  package func withholdUntilAsked() {
    guard isRestored else { return }
    isWithheld = true
    host.gate.withhold(why: "this node is put back from a backup")
  }

  /// Waits until the others were asked what they know since the backup, if there was one. This node has a map. Not on a loop.
  /// When nobody answers the node comes up all the same, and serves no channel until somebody does: its own may be theirs.
  package func recover(_ goOn: () -> Bool) {
    guard isRestored, let taken = node.restoration.value?.taken else { return }
    let isDone = Guarded(false)
    loop.post { [self] in
      unheard = Set(witnesses)
      whenAsked = { isDone.value = true }
      for peer in unheard { askRevoked(peer, since: taken) }
      finishAsking()
    }
    waitUntil(Self.startTimeout) { isDone.value || !goOn() }
    _ = loop.call { [self] in
      whenAsked = nil
      node.receiveRevocations(knowledge)
      serveAgain()
      if !isWithheld { return }
      let text = "put back from a backup: no other node says yet which slots are this one's"
      node.readiness.setRestored(text)
      node.log.warn("channels wait for the other nodes after the restore", ["why": .of(text)])
    }
    // Everything posted for the gate is done before an agent is accepted.
    _ = host.loop.call {}
    _ = loop.call {}
  }

  /// Somebody was heard, or there is nobody else.
  private func serveAgain() {
    guard isWithheld, hasHeardAny || witnesses.isEmpty else { return }
    isWithheld = false
    // Another restore of the same backup, or a loss elsewhere, may have used the numbers that this node would begin with.
    let taken = node.highestBase.value <= highestHeard ? highestHeard : nil
    host.loop.post { [host] in host.proof.serveRestored(above: taken) }
  }

  /// Asks the nodes again that could not be reached.
  func askUnheard() {
    guard whenAsked == nil, !unheard.isEmpty, let taken = node.restoration.value?.taken else {
      return
    }
    unheard.formIntersection(witnesses)
    for peer in unheard { askRevoked(peer, since: taken) }
    serveAgain()
  }

  /// Asks a node for the newest map, and then for what ended.
  private func askRevoked(_ peer: NodeID, since: Instant) {
    guard askingRevoked.insert(peer).inserted else { return }
    host.maps.catchUp(peer) { [self] result in
      loop.post { [self] in
        switch result {
        case .success: askHistory(peer, since: since)
        case .failure: receiveMissed(peer, since)
        }
      }
    }
  }

  private func askHistory(_ peer: NodeID, since: Instant) {
    let early = Instant(nanoseconds: since.nanoseconds - Self.allowanceNanoseconds)
    tokens.history.fetch(from: peer, since: early) { [self] result in
      guard case .success(let answer) = result else { return receiveMissed(peer, since) }
      take(answer)
      tokenHost.adminTokens.read(from: peer) { [self] fault in
        // Version 0.1.0 has no list of admin tokens.
        if fault == nil || fault?.code == .unimplemented {
          heard(peer)
        } else {
          receiveMissed(peer, since)
        }
      }
    }
  }

  private func receiveMissed(_ peer: NodeID, _ since: Instant) {
    askingRevoked.remove(peer)
    missed[peer, default: 0] += 1
    if whenAsked == nil { return }
    finishAsking()
    loop.schedule(after: .milliseconds(200)) { [self] in
      if unheard.contains(peer) { askRevoked(peer, since: since) }
    }
  }

  private func heard(_ peer: NodeID) {
    askingRevoked.remove(peer)
    unheard.remove(peer)
    hasHeardAny = true
    finishAsking()
    if whenAsked != nil { return }
    node.receiveRevocations(knowledge)
    serveAgain()
  }

  /// Lets the start go on: a node that was asked in vain five times does not hold it up.
  private func finishAsking() {
    if unheard.allSatisfy({ missed[$0] ?? 0 >= 5 }) { whenAsked?() }
  }

  private func take(_ answer: RevokedAnswer) {
    if let keys = SigningKeys(decoding: answer.signingKeys),
      keys.edition > node.signing.value.edition
    {
      tokens.signing.adopt(received: keys)
    }
    highestHeard = max(highestHeard, answer.highest)
    if answer.lacksSince != nil { mayLackRevocations = true }
    tokens.grantRows.dropWithdrawn(answer.lines)
  }

  /// Tells all nodes the highest base: the next loss of any disk goes on behind it.
  func spreadHighestBase() {
    let highest = node.highestBase.value
    if highest == 0 || isRestored || isWithheld { return }
    for peer in others where spreadBases[peer] ?? 0 < highest {
      let question = RevokedQuestion(since: .distantFuture, highest: highest)
      host.calls.call(peer, .ended, question.encoded, timeout: .seconds(2), on: loop) {
        [self] result in
        if case .success = result { spreadBases[peer] = highest }
      }
    }
  }
}
