import DataPlane
import Engine
import NodeCore
import Ownership
import Token

/// A slot's accounts go with it. While it is handed over, what asks for them waits; then it is decided here, or asked of
/// the new owner. On loop 0.
final class AccountHolds: AccountsPart, SlotAccounts, @unchecked Sendable {
  /// Slots whose accounts are on their way to another node.
  private(set) var held: [UInt16: HeldTokens] = [:]

  /// Holds a request while those about the tenant wait. With too many the request is refused.
  func hold(
    _ tenant: TenantID, _ refuse: @escaping (Fault) -> Void, _ work: @escaping () -> Void
  ) {
    let ask = TokenAsk(refuse: refuse, work: work)
    let slot = tokens.slot(of: tenant)
    if held[slot] == nil { return tokens.review.hold(ask, for: tenant) }
    if held[slot]?.hold(ask, bytes: 0) != true { refuse(Self.moves) }
  }

  private static let moves = Fault(.unavailable, "the tenant moves to another node")

  /// From now on requests wait; `done` when nothing of the slot's accounts is being written, not at all when they are
  /// released before.
  func holdAccounts(_ slot: UInt16, serial: UInt64, _ done: @escaping @Sendable () -> Void) {
    tokens.links.home.routes.hold(slot, for: .accounts)
    held[slot] = HeldTokens(serial: serial, after: held[slot])
    waitForQuiet(slot, serial, done)
    loop.schedule(after: .seconds(Int64(Limits.publishHoldSeconds))) { [weak self] in
      guard let self, let late = held[slot]?.expire(serial) else { return }
      for one in late { one.refuse(Self.moves) }
    }
  }

  private func waitForQuiet(
    _ slot: UInt16, _ serial: UInt64, _ done: @escaping @Sendable () -> Void
  ) {
    guard held[slot]?.serial == serial else { return }
    if !tokenHost.isChanging(slot), !tokens.usage.isCountingUsage,
      !tokenHost.callUsage.isWriting(to: slot), !tokens.relocations.isWriting(to: slot),
      !tokens.substitutes.isWriting(to: slot)
    {
      return done()
    }
    loop.schedule(after: .milliseconds(1)) { [weak self] in
      self?.waitForQuiet(slot, serial, done)
    }
  }

  func releaseAccounts(_ slot: UInt16, heldBefore serial: UInt64) {
    if held[slot]?.serial ?? 0 < serial { releaseAccounts(slot) }
  }

  /// Submits the held requests again: the slot stays, or has gone.
  private func releaseAccounts(_ slot: UInt16) {
    tokens.links.home.routes.release(slot, for: .accounts)
    for one in held.removeValue(forKey: slot)?.items ?? [] { one.work() }
  }

  /// The accounts are another node's, and `over` says whose.
  func partAccounts(_ slot: UInt16, _ over: SlotOverride, areAny: Bool) {
    tokens.links.home.routes.set(over, of: slot)
    if areAny { tokenHost.receiveDeparted([slot]) }
    releaseAccounts(slot)
  }

  /// Forgets rows of an unfinished copy that were read at the start: nobody is to see them.
  func dropAccounts(_ slot: UInt16) { tokenHost.receiveDeparted([slot]) }

  /// The slot came, with these rows.
  func takeAccounts(_ slot: UInt16, _ rows: [Row], after loss: SlotLossRow?) {
    if rows.isEmpty { return }
    tokenHost.receiveDeparted([slot])
    tokenHost.receiveArrived(slot, rows, after: loss)
  }

  func setAwaitingElection(_ slots: Set<UInt16>) { tokens.review.setAwaitingElection(slots) }

  /// Parts with the accounts of slots that others have by now.
  func keepAccounts(owning: (UInt16) -> Bool) {
    // Slots without accounts have nothing to part with.
    let departed = tokenHost.accounts.slots.filter { !owning($0) }
    if !departed.isEmpty { tokenHost.receiveDeparted(departed) }
  }

  func withdrawFenced(_ slots: Set<UInt16>) { tokens.revocations.withdrawFenced(slots) }
}

/// A request about a tenant of a slot.
struct TokenAsk {
  let refuse: (Fault) -> Void
  let work: () -> Void
}

/// Requests about tenants of a slot that is about to leave.
typealias HeldTokens = SlotHold<TokenAsk>
