package import Engine
package import NodeCore
import Ownership

// The loops hold requests while a slot is handed over. Every loop holds what its own sessions ask
// of the slot's channels, and loop 0 what other nodes' sessions ask; each then tells the slot's
// shard, behind all that it sent before. So the shard knows when nothing more comes, finishes what
// came, and is quiet. When the slot has gone, the shard tells each loop where the cursors of its
// sessions stand, behind all that it delivered before; and the held requests follow them.
//
// Other nodes get `notOwner`, and retry at the new owner with the same producer numbers. A node that has refused one publish to
// a channel refuses all later ones until the sender introduces the channel again, or publishes in flight would overtake the
// refused one. Held publishes of a stream that has ended with a fault are dropped, as they could follow a gap.

/// How a slot that came goes on: its log at `next`, its channels behind what was lost before `base` (0: nothing was).
package struct SlotBegin: Sendable {
  package var next: UInt64
  package var base: UInt64
  package var epoch: UInt64

  package init(next: UInt64, base: UInt64, epoch: UInt64) {
    self.next = next
    self.base = base
    self.epoch = epoch
  }
}

/// A session's request that waits for its channel's slot.
struct SlotAsk {
  let session: Session
  let channel: ChannelRef
  let request: SessionRequest

  /// The bytes that the request counts while it is held.
  var cost: Int {
    if case .publish(let publication) = request { 64 + publication.cost } else { 64 }
  }
}

/// The requests of a loop's sessions for a slot's channels while it was held.
typealias HeldSlot = SlotHold<SlotAsk>

/// A slot that is being sealed here. On its shard's loop.
struct SlotSealing {
  var serial: UInt64
  /// The number of loops that have not said yet that they hold requests.
  var missing: Int
  /// The slot's new owner, if that node has taken the slot without a hand-over.
  var newOwner: SlotOverride?
  var done: @Sendable () -> Void
}

/// The accounts in slots, which change their owner together with the channels. On loop 0.
package protocol SlotAccounts: AnyObject, Sendable {
  func holdAccounts(_ slot: UInt16, serial: UInt64, _ done: @escaping @Sendable () -> Void)
  func releaseAccounts(_ slot: UInt16, heldBefore serial: UInt64)
  func partAccounts(_ slot: UInt16, _ over: SlotOverride, areAny: Bool)
  func dropAccounts(_ slot: UInt16)
  func takeAccounts(_ slot: UInt16, _ rows: [Row], after loss: SlotLossRow?)
  func setAwaitingElection(_ slots: Set<UInt16>)
  func keepAccounts(owning: (UInt16) -> Bool)
  func withdrawFenced(_ slots: Set<UInt16>)
}

/// Seals, opens and releases slots over all loops. Its methods may be called from any thread; per slot in order.
package struct SlotGate: Sendable {
  let links: LinkHost
  private var node: NodeContext { links.node }
  private var plane: DataPlaneHost { links.plane }

  package init(links: LinkHost) { self.links = links }

  func shard(of slot: UInt16) -> Shard { plane.shards[Int(slot) % node.shardCount] }

  /// Sets the owner by which the loops go until further word, whatever the map says. `done` from
  /// any thread, once they all do.
  package func set(
    _ owner: NodeID, of slot: UInt16, until: UInt64 = 0, _ done: @escaping @Sendable () -> Void
  ) {
    let over = SlotOverride(owner: owner, until: until)
    let left = CountDown(node.shardCount, done)
    for shard in plane.shards {
      shard.loop.post {
        shard.far?.set(over, of: slot)
        left.step()
      }
    }
  }

  /// The same of many slots, as long as nobody says otherwise.
  package func set(_ owner: NodeID, of slots: [UInt16]) {
    for shard in plane.shards {
      shard.loop.post { shard.far?.set(SlotOverride(owner: owner, until: 0), of: slots) }
    }
  }

  /// The loops go by the map again.
  package func clear(_ slots: [UInt16]) {
    for shard in plane.shards { shard.loop.post { shard.far?.set(nil, of: slots) } }
  }

  /// The loops go by the map again.
  package func clear(_ slot: UInt16) {
    for shard in plane.shards { shard.loop.post { shard.far?.set(nil, of: slot) } }
  }

  /// Records of the slot are stamped with this epoch from now on.
  package func setEpoch(_ epoch: UInt64, of slots: [UInt16]) {
    for shard in plane.shards {
      let own = slots.filter { Int($0) % node.shardCount == shard.index }
      if own.isEmpty { continue }
      shard.loop.post {
        for slot in own { shard.engine.receiveOwnership(slot: slot, epoch: epoch) }
      }
    }
  }

  /// Seals the slot: nothing new comes into it, and what came is written and answered when `both`
  /// is called; not at all when the slot is opened before. `serial`: larger each time.
  package func seal(_ slot: UInt16, serial: UInt64, _ both: @escaping @Sendable () -> Void) {
    let left = CountDown(2, both)
    holdAccounts(slot, serial: serial) { left.step() }
    holdChannels(slot, serial: serial, newOwner: nil) { left.step() }
  }

  /// Lets go of a slot that another node has taken. Publishes that no quorum has confirmed are dropped, and their streams at
  /// this node end; cursors and later requests go on at the heir. `both` is called when nothing of the slot is written any more.
  package func fenceSlot(
    _ slot: UInt16, _ newOwner: SlotOverride, serial: UInt64, _ both: @escaping @Sendable () -> Void
  ) {
    let left = CountDown(2, both)
    holdAccounts(slot, serial: serial) {
      plane.slotAccounts?.partAccounts(slot, newOwner, areAny: true)
      left.step()
    }
    holdChannels(slot, serial: serial, newOwner: newOwner) { left.step() }
  }

  /// Takes back this node's notices about the tenants of slots that another node has taken.
  package func withdrawEntries(of slots: Set<UInt16>) {
    links.loop.post { plane.slotAccounts?.withdrawFenced(slots) }
  }

  /// `done` on loop 0.
  private func holdAccounts(_ slot: UInt16, serial: UInt64, _ done: @escaping @Sendable () -> Void)
  {
    links.loop.post {
      guard let tokens = plane.slotAccounts else { return done() }
      tokens.holdAccounts(slot, serial: serial, done)
    }
  }

  private func holdChannels(
    _ slot: UInt16, serial: UInt64, newOwner: SlotOverride?, _ done: @escaping @Sendable () -> Void
  ) {
    let home = shard(of: slot)
    // A map that names the new owner is on its way to the loops: no publish may follow it past earlier ones that wait here.
    if newOwner != nil {
      for shard in plane.shards { shard.loop.post { shard.far?.hold(slot, serial: serial) } }
    }
    home.loop.post {
      home.sealing[slot] = SlotSealing(
        serial: serial, missing: node.shardCount + 1, newOwner: newOwner, done: done)
      let heard: @Sendable (Shard) -> Void = { $0.receiveHeld(slot, serial: serial) }
      links.loop.post { links.hold(slot, serial: serial, telling: home.index, heard) }
      for shard in plane.shards {
        shard.loop.post {
          if newOwner == nil { shard.far?.hold(slot, serial: serial) }
          // Behind what it sent before.
          shard.post(.run(heard), to: home.index)
        }
      }
    }
  }

  /// The slot is served as ever: the held requests go into it before anything new. Holds with a larger serial stay: they
  /// come later, and may reach a loop first.
  package func open(_ slot: UInt16, serial: UInt64) {
    let home = shard(of: slot)
    home.loop.post {
      home.sealing[slot] = nil
      home.engine.unsealSlot(slot)
      links.loop.post {
        if links.heldMail[slot]?.serial ?? 0 < serial { links.release(slot) }
        plane.slotAccounts?.releaseAccounts(slot, heldBefore: serial)
      }
      for shard in plane.shards {
        shard.loop.post {
          if shard.far?.held[slot]?.serial ?? 0 < serial { shard.far?.release(slot) }
        }
      }
    }
  }

  /// The slot is `owner`'s, by the map of that revision: its cursors and the held requests go on
  /// there. The slot is sealed.
  package func handOver(_ slot: UInt16, to owner: NodeID, revision: UInt64, hasAccounts: Bool) {
    let home = shard(of: slot)
    links.loop.post {
      plane.slotAccounts?.partAccounts(
        slot, SlotOverride(owner: owner, until: revision), areAny: hasAccounts)
    }
    home.loop.post {
      home.sealing[slot] = nil
      home.handOver(slot, SlotOverride(owner: owner, until: revision))
    }
  }

  /// This node does not take part for now: it serves nobody, and streams end. Hand-overs that go on
  /// meanwhile serve nobody either.
  package func withhold(why: String) {
    let fault = Fault(.unavailable, why)
    links.loop.post {
      links.home.routes.isWithheld = true
      for shard in plane.shards {
        inTurn(shard) {
          shard.far?.routes.isWithheld = true
          shard.endSessions(fault) { _ in true }
        }
      }
    }
  }

  /// A node that starts serves nothing of its own before its data directory is found to be the right one. Sessions of an
  /// earlier run, taken over, wait for that.
  package func suspend() { setWithheld(true) {} }

  /// Ends `suspend`: the directory is the right one, and the loops go by maps and hand-overs.
  /// `done` from any thread.
  package func begin(_ done: @escaping @Sendable () -> Void) { setWithheld(false, done) }

  private func setWithheld(_ isWithheld: Bool, _ done: @escaping @Sendable () -> Void) {
    let left = CountDown(node.shardCount, done)
    links.loop.post {
      links.home.routes.isWithheld = isWithheld
      for shard in plane.shards {
        inTurn(shard) {
          shard.far?.routes.isWithheld = isWithheld
          shard.far?.followOwners()
          left.step()
        }
      }
    }
  }

  /// Lets the loops go by maps and hand-overs again. Accounts of slots that others have by now are
  /// theirs.
  package func restore(owning: @escaping @Sendable (UInt16) -> Bool) {
    links.loop.post {
      links.home.routes.isWithheld = false
      plane.slotAccounts?.keepAccounts(owning: owning)
      for shard in plane.shards {
        inTurn(shard) {
          shard.far?.routes.isWithheld = false
          shard.far?.followOwners()
        }
      }
    }
  }

  /// On loop 0, whose routes the links share: that loop's shard goes by a change at once.
  private func inTurn(_ shard: Shard, _ work: @escaping @Sendable () -> Void) {
    if shard.index == 0 { work() } else { shard.loop.post(work) }
  }

  /// Forgets the accounts that an earlier run read and that are not this node's yet.
  package func dropAccounts(_ slot: UInt16) {
    links.loop.post { plane.slotAccounts?.dropAccounts(slot) }
  }

  /// Sets the slots whose accounts are not served, as this disk may have forgotten a revocation. A slot leaves the set after
  /// its loss is passed, if it has one.
  package func setAwaitingElection(_ slots: Set<UInt16>) {
    if plane.awaitingElection.value == slots { return }
    plane.awaitingElection.value = slots
    links.loop.post { plane.slotAccounts?.setAwaitingElection(slots) }
  }

  /// The slot's tenants are here. `done` from loop 0, before anybody asks for them.
  package func takeAccounts(
    _ slot: UInt16, _ rows: [Row], after loss: SlotLossRow?, _ done: @escaping @Sendable () -> Void
  ) {
    links.loop.post {
      plane.slotAccounts?.takeAccounts(slot, rows, after: loss)
      done()
    }
  }

  /// The slot came from another node: it is served here.
  package func adopt(
    _ slot: UInt16, _ begin: SlotBegin, revision: UInt64, _ done: @escaping @Sendable () -> Void
  ) {
    let home = shard(of: slot)
    home.loop.post {
      home.engine.adoptSlot(
        slot, next: begin.next, epoch: begin.epoch, base: begin.base, at: home.loop.now)
      home.runEffects()
      set(links.own, of: slot, until: revision, done)
    }
  }
}

// MARK: the slot's shard

extension Shard {
  /// A loop holds the slot; what it sent before has come.
  func receiveHeld(_ slot: UInt16, serial: UInt64) {
    guard var state = sealing[slot], state.serial == serial else { return }
    state.missing -= 1
    sealing[slot] = state
    guard state.missing == 0 else { return }
    engine.sealSlot(slot)
    waitForQuiet(slot, serial)
  }

  private func waitForQuiet(_ slot: UInt16, _ serial: UInt64) {
    guard let state = sealing[slot], state.serial == serial else { return }
    if state.newOwner != nil {
      engine.fenceSlot(slot, at: loop.now)
      runEffects()
    }
    if engine.slotIsQuiet(slot) {
      sealing[slot] = nil
      if let newOwner = state.newOwner { handOver(slot, newOwner) }
      return state.done()
    }
    loop.schedule(after: .milliseconds(1)) { [weak self] in self?.waitForQuiet(slot, serial) }
  }

  /// Tells every loop where the cursors of its sessions stand, behind all that was delivered to them.
  fileprivate func handOver(_ slot: UInt16, _ over: SlotOverride) {
    queues.release(slot: slot)
    // A slot that was sealed before a restart holds nothing here.
    var moved = engine.releaseSlot(slot, at: loop.now)
    runEffects()
    slim.forget(moved.filter { $0.session == SlimHub.session }.map(\.ref))
    moved.removeAll { $0.session == SlimHub.session }
    for to in 0..<node.shardCount {
      let cursors = moved.filter { $0.session.loop == to }
      if to == index {
        far?.handOver(slot, over, cursors)
      } else {
        post(.run { $0.far?.handOver(slot, over, cursors) }, to: to)
      }
    }
    post(
      .disown(slot, over, moved.filter { $0.session.isBehindLink }),
      to: LinkHost.firstLoop)
  }
}
