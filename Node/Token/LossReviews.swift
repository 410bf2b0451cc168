public import Base

/// The slots that go on after a possible loss, and the nodes that have yet to say what was revoked in them.
public struct LossReviews: Sendable {
  /// One question to one node.
  public struct Question: Sendable {
    public var node: NodeID
    /// The slots that the answer is for, each with the serial of its review.
    fileprivate var serials: [UInt16: UInt64]
  }

  private struct Review {
    var serial: UInt64
    /// The nodes whose answers are not applied yet; nil: nobody was asked.
    var unheard: Set<NodeID>?
    /// Those of them whose first question has not ended.
    var untried: Set<NodeID> = []

    var blocks: Bool { unheard == nil || !untried.isEmpty }
  }

  private var reviews: [UInt16: Review] = [:]
  private var asking: Set<NodeID> = []
  private var lastSerial: UInt64 = 0

  public init() {}

  public var isEmpty: Bool { reviews.isEmpty }

  /// The slots whose accounts wait, as some node has neither answered nor failed to.
  public var blocked: [UInt16] { reviews.filter(\.value.blocks).keys.sorted() }

  public func isOpen(_ slot: UInt16) -> Bool { reviews[slot] != nil }

  public func blocks(_ slot: UInt16) -> Bool { reviews[slot]?.blocks == true }

  /// Whether a slot is served without this node's answer.
  public func lacks(_ node: NodeID) -> Bool {
    reviews.values.contains { !$0.blocks && $0.unheard?.contains(node) == true }
  }

  /// Begins a slot's review anew: answers that are on their way do not count for it.
  public mutating func begin(_ slot: UInt16) {
    lastSerial += 1
    reviews[slot] = Review(serial: lastSerial)
  }

  public mutating func cancel(_ slot: UInt16) { reviews[slot] = nil }

  /// The questions that are due, one at a time for each node.
  /// - Parameters:
  ///   - nodes: the nodes of the cluster, this one included.
  ///   - retrying: the nodes to ask again although they have failed.
  ///   - isWritable: whether a slot's accounts can be changed here.
  public mutating func nextQuestions(
    to nodes: Set<NodeID>, retrying: Set<NodeID>, isWritable: (UInt16) -> Bool
  ) -> [Question] {
    var due: [NodeID: [UInt16: UInt64]] = [:]
    for (slot, var review) in reviews where isWritable(slot) {
      let unheard = review.unheard?.intersection(nodes) ?? nodes
      review.untried = review.unheard == nil ? nodes : review.untried.intersection(nodes)
      review.unheard = unheard
      reviews[slot] = unheard.isEmpty ? nil : review
      for node in review.untried.union(unheard.intersection(retrying)).subtracting(asking) {
        due[node, default: [:]][slot] = review.serial
      }
    }
    asking.formUnion(due.keys)
    return due.map { Question(node: $0.key, serials: $0.value) }.sorted { $0.node < $1.node }
  }

  /// The slots to which the answer still applies.
  public func slots(of question: Question) -> Set<UInt16> {
    Set(question.serials.filter { reviews[$0.key]?.serial == $0.value }.keys)
  }

  /// Ends a question. The node is asked again at once about `postponed`, and later about the slots that are not in `applied`.
  public mutating func finish(
    _ question: Question, applied: Set<UInt16>, postponed: Set<UInt16> = []
  ) {
    asking.remove(question.node)
    for slot in slots(of: question).subtracting(postponed) {
      reviews[slot]?.untried.remove(question.node)
      if applied.contains(slot) { reviews[slot]?.unheard?.remove(question.node) }
      if reviews[slot]?.unheard?.isEmpty == true { reviews[slot] = nil }
    }
  }
}
