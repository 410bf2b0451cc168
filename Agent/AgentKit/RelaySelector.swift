internal import Grpc

internal import class Report.Lock

/// Selects the node for each call of an agent.
protocol RelaySelector: Sendable {
  /// The address in use.
  var address: String { get }
  /// How often the selector has ended the calls on one node to continue on another.
  var moves: Int { get }
  func select() -> RelaySelection
  /// Closes all connections. On the loop.
  func close()
}

/// The node for one call. Both closures run on the loop.
struct RelaySelection: Sendable {
  var client: @Sendable (NodeConnections.Use) -> GrpcClient
  /// Hears of the call's first answer (true) and of its failure (false).
  var judge: @Sendable (Bool) -> Void
}

/// An agent's connections to one node. Each is dialled at its first call.
struct NodeConnections: Sendable {
  enum Use { case shared, lanes }

  private let shared: GrpcClient
  /// Publishes that wait for another region can fill the flow-control window of their connection, so lanes have their own.
  private let lanes: GrpcClient

  init(_ make: () -> GrpcClient) {
    shared = make()
    lanes = make()
  }

  subscript(use: Use) -> GrpcClient { use == .lanes ? lanes : shared }

  func close() {
    shared.close()
    lanes.close()
  }
}

/// Selects the first of the named addresses that answers.
final class OrderedRelays: RelaySelector {
  let moves = 0
  private let addresses: [String]
  private let clients: [NodeConnections]
  private let choice: Lock<AddressChoice>

  init(_ places: [ServicePlace], on loop: AgentLoop) {
    addresses = places.map(\.address)
    clients = places.map { place in
      NodeConnections { place.makeClient(on: loop.events, of: places.count) }
    }
    choice = Lock(AddressChoice(count: places.count))
  }

  var address: String { addresses[choice.withLock { $0.current }] }

  func select() -> RelaySelection {
    let index = choice.withLock { $0.pick(at: .now) }
    return RelaySelection(
      client: { [self] in clients[index][$0] },
      judge: { [choice] isWell in
        choice.withLock {
          if isWell { $0.noteAnswer(of: index) } else { $0.noteFailure(of: index, at: .now) }
        }
      })
  }

  func close() { for client in clients { client.close() } }
}
