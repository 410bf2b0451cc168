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
  var client: @Sendable () -> GrpcClient
  /// Hears of the call's first answer (true) and of its failure (false).
  var judge: @Sendable (Bool) -> Void
}

/// Selects the first of the named addresses that answers.
final class OrderedRelays: RelaySelector {
  let moves = 0
  private let addresses: [String]
  private let clients: [GrpcClient]
  private let choice: Lock<AddressChoice>

  init(_ places: [ServicePlace], on loop: AgentLoop) {
    addresses = places.map(\.address)
    clients = places.map { $0.makeClient(on: loop.events, of: places.count) }
    choice = Lock(AddressChoice(count: places.count))
  }

  var address: String { addresses[choice.withLock { $0.current }] }

  func select() -> RelaySelection {
    let index = choice.withLock { $0.pick(at: .now) }
    return RelaySelection(
      client: { [self] in clients[index] },
      judge: { [choice] isWell in
        choice.withLock {
          if isWell { $0.noteAnswer(of: index) } else { $0.noteFailure(of: index, at: .now) }
        }
      })
  }

  func close() { for client in clients { client.close() } }
}
