import Base
import CallRules
import ChannelMessages

// A queue stops storing a request that every worker would refuse for its size. The queue sees only sealed pieces, so it
// leaves each doubtful case to the workers, whose own check is the exact one.
extension QueueEngine {
  /// Bytes that sealing adds to each piece: the nonce, the form and the tag.
  private static let sealingBytes = 29

  /// Throws `too_large`. `bytes`: the cost of the request's earlier pieces.
  func requireFit(of piece: QueuePiece, after bytes: Int, at now: Now) throws(Fault) {
    let framing = (Int(piece.index) + 1) * (Limits.queuePieceCost + Self.sealingBytes)
    // The slack bounds the call's head, whose size is encrypted.
    let leastPayload = bytes + piece.cost - framing - Limits.queuePieceSlack
    guard table.config.maxInput > 0, leastPayload > table.config.maxInput,
      let limit = widestInputLimit(at: now), leastPayload > limit
    else { return }
    throw Fault(.tooLarge, "the request has more than \(limit) bytes")
  }

  /// The highest limit among the stored terms and the workers; nil: some worker may accept any size, as with
  /// `stream_input` or in version 0.3.0.
  private func widestInputLimit(at now: Now) -> UInt32? {
    let limits = [table.config.maxInput] + scheduler.workers.cohorts.map(\.terms.maxInput)
    return limits.contains(0) || awaitsTerms(at: now) ? nil : limits.max()
  }

  /// Whether a running worker has yet to state its terms here, as after a failover or in a new lane.
  private func awaitsTerms(at now: Now) -> Bool {
    if scheduler.workers.configuredCount < following.expectedWorkers(at: now.monotonic) {
      return true
    }
    let ranks = Set(scheduler.workers.attached.map { election.rank(of: $0.id) })
    return election.stored.rivals.contains { !ranks.contains($0.rank) }
  }
}
