package import AdminMessages
import ClusterMessages
import ControlPlane
import Engine
package import NodeCore
import PeerRpc
import SlotStore
import Token

/// Applies one rule: when a slot with accounts goes on after a possible loss, the operator is warned, and the nodes are asked
/// what was revoked. The evidence is the slot's `SlotLossRow`, which is replicated and moves with the slot. On loop 0.
///
/// The warning does not depend on the nodes' answers, because a revocation is acknowledged without the nodes that are down. It
/// names the time of the slot's newest surviving tenant or API key, and lasts 30 days or until `posthouse admin confirm`. A
/// node that has missed that command, or joins later, warns when such a slot moves to it. An owner on 0.2.0 warns only of its
/// own restore. A rollback that recovery does not notice gives no warning.
package final class LossWatch: @unchecked Sendable {
  private unowned let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private var loop: EventLoop { tokenHost.loop }
  private let doubt = Guarded(RevocationDoubt())
  /// The bases of the losses that this node has just recorded: those slots' accounts may not be loaded yet.
  private var newBases: [UInt16: UInt64] = [:]
  /// The losses whose reviews have begun since the start.
  private var begun = RevocationDoubt().reviewed

  /// The time within which a new owner loads a slot's accounts.
  private static let loading = Interval.seconds(60)

  init(_ tokenHost: TokenHost) { self.tokenHost = tokenHost }

  /// Before the first loss is passed.
  func load() throws(Fault) { doubt.value = try RevocationDoubt(in: node.store) }

  /// The time from which an operator has to repeat revocations; nil: none may be lost. From any thread.
  package func repeatSince(at wall: Instant) -> Instant? {
    let restored = node.restoration.value?.repeatSince(at: wall)
    return [doubt.value.repeatSince(at: wall), restored].compactMap(\.self).min()
  }

  // MARK: losses

  /// Takes up the losses on the disk, once only this node's own accounts are loaded. Before the node listens; not on a loop.
  package func recall() throws(Fault) {
    let rows = SlotLossRows(store: node.store)
    var losses: [UInt16: SlotLossRow] = [:]
    for slot in loop.call({ [self] in tokenHost.accounts.slots }) ?? [] {
      losses[slot] = try rows.loss(of: slot)
    }
    // A single node's loss is that of all slots, and no other node has its admin tokens.
    let own = tokenHost.cluster == nil ? try rows.loss(of: 0) : nil
    _ = loop.call { [self, losses] in
      receive(losses)
      guard let own, doubt.value.isOpen(own, at: loop.now.wall),
        let first = tokenHost.adminTokens.shown(at: loop.now.wall).first(where: {
          $0.revokedUnixNs == 0
        }),
        first.createdUnixNs < own.wall.nanoseconds
      else { return }
      warn([(own, Instant(nanoseconds: first.createdUnixNs))])
    }
  }

  /// This node has recorded a loss of these slots.
  func receiveNew(_ loss: SlotLossRow, of slots: [UInt16]) {
    for slot in slots { newBases[slot] = loss.base }
    loop.schedule(after: Self.loading) { [weak self] in
      guard let self else { return }
      newBases = newBases.filter { $0.value != loss.base }
    }
    receive(Dictionary(slots.map { ($0, loss) }) { first, _ in first })
  }

  /// Takes the last losses of slots. Those without accounts from before the loss have nothing that could return.
  func receive(_ losses: [UInt16: SlotLossRow]) {
    let known = doubt.value
    let wall = loop.now.wall
    let changes = tokenHost.accounts.lastChanges { slot in
      guard let loss = losses[slot] else { return nil }
      // These accounts are older than the loss, whatever the clock of their last owner said.
      if newBases[slot] == loss.base { return .distantFuture }
      return known.isOpen(loss, at: wall) ? loss.wall : nil
    }
    var found: [(SlotLossRow, Instant)] = []
    for (slot, loss) in losses {
      guard let since = changes[slot] else { continue }
      found.append((loss, since))
      guard newBases[slot] == loss.base || !known.reviewed.covers(loss) else { continue }
      begun.raise(base: loss.base, wall: loss.wall)
      tokenHost.cluster?.review.begin(slot)
    }
    warn(found)
  }

  private func warn(_ found: [(loss: SlotLossRow, since: Instant)]) {
    let before = doubt.value
    let wall = loop.now.wall
    // A single node's backup has all changes up to its time, whereas a replica may have lagged.
    let floor = tokenHost.cluster == nil ? node.restoration.value?.taken ?? .zero : .zero
    for (loss, since) in found {
      doubt.change { $0.warn(of: loss, since: max(since, floor), at: wall) }
    }
    guard doubt.value != before, let since = repeatSince(at: wall) else { return }
    node.log.warn(
      "accounts continue after a possible loss: what was revoked since may be good again; "
        + "posthouse policy push uploads a tenant's last policy",
      ["since": .of(Timestamp.text(since))])
    persist()
  }

  /// Every node has answered about every loss so far.
  func receiveReviewed() {
    let before = doubt.value
    doubt.change { $0.reviewed.raise(base: begun.base, wall: begun.wall) }
    if doubt.value != before { persist() }
  }

  /// If the write fails, the next start finds the losses again. `done` on any thread.
  private func persist(_ done: @escaping @Sendable (Fault?) -> Void = { _ in }) {
    let set = WriteSet(meta: RevocationDoubt.key, value: doubt.value.value)
    node.store.submit(set, synced: true, finishesWork: true) { [log = node.log] result in
      if let fault = result.fault, fault.code != .draining {
        log.error("cannot persist the warning about lost revocations", ["why": .of(fault)])
      }
      done(result.fault)
    }
  }

  // MARK: the operator's confirmation

  /// Ends the warning here. `done` on any thread.
  func confirmHere(_ done: @escaping @Sendable (Fault?) -> Void) {
    newBases = [:]
    doubt.change { $0.confirm(highestBase: node.highestBase.value, at: loop.now.wall) }
    if node.restoration.value?.revocations == .missing { node.receiveRevocations(.known) }
    persist(done)
  }

  /// Ends the warning on every node that answers. From any thread; the reply comes on `home`.
  package func confirm(
    actor: String, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminConfirmRevocationsResponse, Fault>) -> Void
  ) {
    loop.post { [self] in
      let peers = tokenHost.cluster?.witnesses ?? []
      let missing = Guarded<[AdminMissingNode]>([])
      let failure = Guarded<Fault?>(nil)
      let left = CountDown(peers.count + 1) { [node] in
        node.audit.record(
          AuditEntry(
            actor: actor, action: "admin.confirm", subject: "revocations",
            outcome: failure.value?.code.rawValue ?? "done"))
        let answer = AdminConfirmRevocationsResponse(missing: missing.value)
        home.post { reply(failure.value.map { .failure($0) } ?? .success(answer)) }
      }
      confirmHere { fault in
        failure.value = fault
        left.step()
      }
      guard let host = tokenHost.host else { return }
      for peer in peers {
        host.calls.call(
          peer, ClusterService.confirmRevocations, ClusterEmpty(), timeout: .seconds(2), on: loop
        ) { result in
          if let fault = result.fault {
            missing.change { $0.append(AdminMissingNode(peer, in: host, fault)) }
          }
          left.step()
        }
      }
    }
  }
}
