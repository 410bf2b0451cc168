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

  init(
    _ grant: QueueResponse, _ opened: RequestOpener.Request, _ result: ResultWriter,
    _ claim: LeaseClaim
  ) {
    self.claim = claim
    callID = Text.hex(grant.id)
    let budget = grant.leaseBudget()
    countedAttempts = Int(clamping: budget.counted)
    isLastAttempt = budget.isSpent
    request = opened.chain
    bundler = ResultBundler(isEnabled: opened.head.readsBundles, deadline: claim.deadline)
    self.result = result
    saves = LeaseSaves(
      canSave: grant.storesState,
      isAnswered: opened.head.answersQuestions && claim.queue.lane == nil)
    isInSession = opened.head.requiresAddress
    owesAddress = opened.head.requiresAddress
  }
}
