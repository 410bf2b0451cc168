import Base
import BaseCrypto
import CallCrypto
import CallRules
import ChannelMessages
import MLSCrypto

/// A call that a worker has handed to its program, until the handler has ended. On the agent's loop.
final class WorkerLease {
  let claim: LeaseClaim
  let callID: String
  let origin: LeaseOrigin
  /// nil: the call has had no child.
  var children: LeaseChildren?
  /// The attempts that count against the limit, with this one.
  let countedAttempts: Int
  let isLastAttempt: Bool
  var request: PieceChain
  var result: ResultWriter
  var bundler: ResultBundler
  var saves: LeaseSaves
  /// The caller relies on the memory of this worker.
  let isInSession: Bool
  /// The caller requires the worker's address, which has not left yet.
  var owesAddress: Bool
  /// The hub's timer for bundles has this lease.
  var awaitsBundleTimer = false
  /// The handler has reported progress since the last tick.
  var hasNewReport = false
  /// When the lease ended under its handler, which still holds the slot.
  var lostAt: Instant?

  var tag: UInt64 { claim.tag }
  var handle: Int64 { claim.handle }
  var hasOpenChildren: Bool { children?.records.all.contains { $0.isOpen } == true }

  init(
    _ grant: QueueResponse, _ opened: RequestOpener.Request, _ result: consuming ResultWriter,
    _ origin: LeaseOrigin, _ claim: LeaseClaim
  ) {
    self.claim = claim
    self.origin = origin
    callID = origin.callID
    let budget = grant.leaseBudget()
    countedAttempts = Int(clamping: budget.counted)
    isLastAttempt = budget.isSpent
    request = opened.chain
    bundler = ResultBundler(isEnabled: opened.head.readsBundles, deadline: claim.deadline)
    self.result = result
    saves = LeaseSaves(
      canSave: grant.storesState && !origin.isLastTurn,
      isAnswered: opened.head.answersQuestions && claim.queue.lane == nil)
    isInSession = opened.head.requiresAddress
    owesAddress = opened.head.requiresAddress
  }
}
