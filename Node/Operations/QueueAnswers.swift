import Accounts
import AdminMessages
import ControlPlane
import NodeCore

/// The answers of a skill's queues to one call of an operator.
struct QueueAnswers<Response: Sendable>: Sendable {
  typealias Reply = @Sendable (Result<Response, Fault>) -> Void

  private(set) var found: [Response] = []
  /// The nodes whose queues have given no answer. A queue that does not exist is not missing.
  private(set) var missing: [AdminMissingNode] = []
  /// The reason why nothing was found: the first failure, or else the first `not_found`.
  private(set) var fault = Fault(.notFound)
  /// The main queue's failure, if it was asked.
  private(set) var mainFault: Fault?
  private var missesOlderLanes = false

  /// Asks the queues side by side. `ask` replies on one loop, and `done` runs there.
  /// `missesOlderLanes`: a lane whose node does not know the request counts as missing.
  static func gather(
    from names: [QueueName], at node: any OperatedNode, missesOlderLanes: Bool = false,
    ask: (QueueName, @escaping Reply) -> Void,
    then done: @escaping @Sendable (Self) -> Void
  ) {
    if names.isEmpty { return done(Self()) }
    let results = Guarded<[QueueName: Result<Response, Fault>]>([:])
    for name in names {
      ask(name) { result in
        results.change { $0[name] = result }
        guard results.value.count == names.count else { return }
        var answers = Self()
        answers.missesOlderLanes = missesOlderLanes
        for (name, result) in results.value.sorted(by: { $0.key < $1.key }) {
          answers.add(result, of: name, at: node)
        }
        done(answers)
      }
    }
  }

  private mutating func add(
    _ result: Result<Response, Fault>, of name: QueueName, at node: any OperatedNode
  ) {
    if name.lane == nil { mainFault = result.fault }
    switch result {
    case .success(let response): found.append(response)
    case .failure(let error) where error.code == .notFound:
      if name.lane == nil { fault = error }
    // A node of 0.2.0 serves no lanes, and refuses their names and newer methods.
    // The main queue reports a request that is really bad.
    case .failure(let error)
    where [.badRequest, .unimplemented].contains(error.code) && name.lane != nil
      && !missesOlderLanes:
      break
    case .failure(let error):
      let part = name.region.map { "the lane in region \($0)" } ?? "the main queue"
      let isOlder = error.code == .badChannelName || error.code == .unimplemented
      let why = isOlder ? "its node runs an older version, and must be upgraded" : "\(error)"
      let named = Fault(error.code, "\(part): \(why)")
      // An older node has changed nothing, but a node with another failure may have.
      if missing.isEmpty || fault.code == .unimplemented && !isOlder {
        fault = name.lane == nil ? error : named
      }
      let slot = node.regions.value.id(of: ChannelName(logOf: name)).slot
      let owner = node.cluster?.map.value.owner(of: slot) ?? .none
      var row = AdminMissingNode(owner, in: node.cluster, error)
      row.why = "\(named)"
      missing.append(row)
    }
  }
}
