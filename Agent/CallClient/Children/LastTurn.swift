import AgentBase
import Base
import CallCrypto
import Calls
import ChannelMessages
import Codec
import MLSCrypto

/// The lease that follows the end of a call: it cancels the call's children, and then the skill's abort hook runs.
///
/// The call's caller is not judged again, as only a worker that has admitted the call can have sealed its state.
struct LastTurn {
  enum Step {
    case finish
    case runHook(code: String)
    case giveBack(WorkerEngine.Parting)
  }

  /// The end of the turn's own time is reserved for the hook.
  private static let hookMilliseconds: UInt64 = 3_600_000

  /// The lease, as one of the call itself.
  let grant: QueueResponse
  let request: RequestOpener.Request
  let saved: SavedState
  private let code: String

  init(
    _ lease: QueueResponse, state: [UInt8], _ opener: inout RequestOpener, _ keyring: QueueKeyring,
    at now: Int64
  ) throws(CryptoFault) {
    guard let terms = try? QueueLastTurn(decoding: lease.lastTurn) else { throw .notAuthentic }
    var grant: QueueResponse = lease
    grant.id = terms.id
    grant.tenant = terms.tenant
    grant.agent = terms.agent
    grant.piece?.last = terms.isRequestWhole
    self.grant = grant
    code = terms.code
    request = try opener.open(grant, with: keyring, at: now)
    saved = try request.stateKey.open(state: state, ofCall: terms.id)
  }

  var childrenToCancel: [SavedChild] { saved.children.toCancel(after: code) }

  /// Decides what follows the cancellations. `failure`: of a child that may still run. `submitter`: this worker's.
  func step(after failure: AgentError?, submitter: UInt64?, hasHook: Bool, at now: Int64) -> Step {
    // The relay reads the reasons, so they name no child.
    if now < saved.deadlineUnix + Limits.queueGraceSeconds,
      grant.milliseconds > Self.hookMilliseconds
    {
      // A refusal may last, and the child may never have existed, so the hook does not wait for it.
      if let failure, failure.code != "forbidden" {
        return .giveBack(.retry(reason: "the worker cannot cancel a child", counts: false))
      }
      guard saved.children.allSatisfy({ !$0.isOpen || $0.submitter == submitter }) else {
        return .giveBack(
          .retry(reason: "a worker with another name or secret has started the children"))
      }
    }
    // After an operator's retry, the turn of the earlier life has had this state.
    let isUndone: Bool = saved.hasAbortHook && saved.life != 0 && saved.life != grant.life
    if code.isEmpty || isUndone { return .finish }
    if hasHook { return .runHook(code: code == "deadline_exceeded" ? "timeout" : code) }
    guard saved.hasAbortHook else { return .finish }
    return .giveBack(.retry(reason: "the call requires an abort hook, and the worker has none"))
  }
}
