import ControlPlane
import DataPlane
import NodeCore
import Ownership
import Token

/// Blocks the accounts that may lack a revocation: until their slot has had its election, and after a possible loss until the
/// revocations that the nodes remember are reapplied. A node that does not answer is asked again each second.
final class LossReviewHost: AccountsPart, @unchecked Sendable {
  private var reviews = LossReviews()
  /// The slots that wait for their election.
  private var announced: Set<UInt16> = []
  /// Those, and the slots that another node has won while their stale accounts are still loaded here.
  private var unelected: Set<UInt16> = []
  /// Blocked slots with accounts, whose entries the revocation log gets when they are served.
  private var unlisted: Set<UInt16> = []
  /// Requests about blocked accounts, oldest first.
  private var waiting: [(tenant: TenantID, deadline: Instant, ask: TokenAsk)] = []
  /// What was decided here since the loss: a late answer about it is out of date.
  private var decided: Set<RevocationEntry.Subject> = []
  private var isPolling = false

  private static let recovering = Fault(.unavailable, "the tenant's slot is recovering")
  private static let frozen = Fault(.unavailable, "the tenant moves to another slot")

  func blocks(_ slot: UInt16) -> Bool { unelected.contains(slot) || reviews.blocks(slot) }

  func isReviewing(_ slot: UInt16) -> Bool { reviews.isOpen(slot) }

  /// Whether requests about the tenant wait: its slot is blocked, or its relocation has frozen it.
  func holds(_ tenant: TenantID) -> Bool {
    blocks(tokens.slot(of: tenant)) || tokenHost.homes.frozen.contains(tenant)
  }

  /// Whether any accounts that the map gives to this node are blocked.
  var blocksAccounts: Bool { unlisted.contains { host.byMap($0) == host.own } }

  /// Whether accounts are served without this node's answer. Their entries in the log would overwrite what it remembers.
  func lacks(_ peer: NodeID) -> Bool { reviews.lacks(peer) }

  // MARK: inputs

  func setAwaitingElection(_ slots: Set<UInt16>) {
    if !slots.isSubset(of: unelected) {
      unlisted.formUnion(tokenHost.accounts.slots.intersection(slots))
    }
    announced = slots
    advance()
  }

  private func isLeaving(_ slot: UInt16) -> Bool {
    unlisted.contains(slot) && host.byMap(slot) != host.own
  }

  /// The slot's accounts are loaded, and go on after a possible loss.
  func begin(_ slot: UInt16) {
    reviews.begin(slot)
    unlisted.insert(slot)
    decided = []
    poll()
  }

  /// Has the accounts of slots that came here listed in the log, as soon as they are served.
  func receiveArrived(_ slots: Set<UInt16>) {
    unlisted.formUnion(slots)
    release()
  }

  func receiveDeparted(_ slots: Set<UInt16>) {
    for slot in slots { reviews.cancel(slot) }
    unlisted.subtract(slots)
    unelected.subtract(slots.subtracting(announced))
  }

  /// Notes a change of the accounts here that gives a right back.
  func receiveDecided(_ line: RevocationLine) {
    if reviews.isEmpty { return }
    switch line.revocation {
    case .granted where line.stands, .tenant(_, .active, _), .keyEnded(_, _, ""):
      decided.insert(line.revocation.subject)
    default: break
    }
  }

  /// Keeps a request until its tenant is served, for `Limits.publishHoldSeconds` at most.
  func hold(_ ask: TokenAsk, for tenant: TenantID) {
    guard waiting.count < Limits.moveHeldMessages else { return ask.refuse(Self.recovering) }
    waiting.append((tenant, loop.now.monotonic + .seconds(Int64(Limits.publishHoldSeconds)), ask))
    poll()
  }

  // MARK: asking

  /// `retrying`: the nodes to ask again if their answers are missing.
  func advance(retrying: [NodeID] = []) {
    unelected = announced.union(unelected.filter(isLeaving))
    if !reviews.isEmpty {
      let nodes = Set(tokens.witnesses + [host.own])
      let due = reviews.nextQuestions(to: nodes, retrying: Set(retrying), isWritable: isWritable)
      for question in due { ask(question) }
    }
    if reviews.isEmpty {
      decided = []
      tokenHost.losses.receiveReviewed()
    }
    release()
    if !waiting.isEmpty || reviews.blocked.contains(where: { host.byMap($0) == host.own }) {
      poll()
    }
  }

  /// No event tells when the routes begin to serve a slot.
  private func poll() {
    if exchange(&isPolling, with: true) { return }
    loop.schedule(after: .milliseconds(20)) { [weak self] in
      guard let self, !plane.isSealed else { return }
      isPolling = false
      advance()
    }
  }

  private func isWritable(_ slot: UInt16) -> Bool {
    !unelected.contains(slot) && node.readiness.withheld == nil
      && tokens.links.home.routes.route(of: slot, for: .accounts) == .here
  }

  private func ask(_ question: LossReviews.Question) {
    tokens.history.fetch(from: question.node, since: .zero) { [self] result in
      guard case .success(let answer) = result else {
        reviews.finish(question, applied: [])
        return advance()
      }
      reapply(answer.lines, question)
    }
  }

  private func reapply(_ lines: [RevocationLine], _ question: LossReviews.Question) {
    let asked = reviews.slots(of: question)
    let slots = asked.filter(isWritable)
    let current = lines.filter { !decided.contains($0.revocation.subject) }
    let requests = tokenHost.accounts.endings(current, wall: loop.now.wall)
      .map { TokenRequest(.admin(actor: TokenHost.restorer), $0) }
      .filter {
        if case .tenant(let tenant) = $0.subject {
          slots.contains(tokens.slot(of: tenant))
        } else {
          false
        }
      }
    if !requests.isEmpty {
      node.log.warn("reapplying revocations after a possible loss", ["count": .of(requests.count)])
    }
    gather(requests) { (request, end: @escaping @Sendable (Fault?) -> Void) in
      tokenHost.submitHere(request) { end($0.fault) }
    } then: { [self] (faults: [Fault?]) in
      let failures = faults.compactMap(\.self).filter { $0.code != .notFound }
      if let fault = failures.first {
        node.log.error("cannot reapply a revocation after a possible loss", ["why": .of(fault)])
      }
      let isDone = !failures.contains { $0.code.isRetriable }
      reviews.finish(question, applied: isDone ? slots : [], postponed: asked.subtracting(slots))
      advance()
    }
  }

  /// Lists the accounts that are no longer blocked, and then lets their requests go on.
  private func release() {
    let served = unlisted.filter { !blocks($0) }
    unlisted.subtract(served)
    if !served.isEmpty { tokens.revocations.logArrived(served) }
    tokens.revocations.openLogIfDue()
    for one in exchange(&waiting, with: []) {
      if !holds(one.tenant) || !tokens.owns(one.tenant) {
        one.ask.work()
      } else if one.deadline <= loop.now.monotonic {
        one.ask.refuse(blocks(tokens.slot(of: one.tenant)) ? Self.recovering : Self.frozen)
      } else {
        waiting.append(one)
      }
    }
  }
}
