import Base
import ClusterMessages
import Loop
import Metadata
import Ring
import Testing

@testable import ControlPlane

/// A store in memory that several keepers share. Its watches deliver nothing, so keepers are stale.
private final class SharedStore: MetadataStore {
  private var engine: MetadataEngine?
  /// The keeper whose turn it is.
  weak var client: (any MetadataClient)?
  /// Runs after a transaction whose answer is then lost, so that the transaction is sent again.
  var beforeRepeat: (() -> Void)?

  init(_ draft: RingKeeper.Draft) {
    var effects: [MetadataEffect] = []
    engine = MetadataEngine(rows: [], at: .zero, into: &effects)
    write(draft)
  }

  func write(_ draft: RingKeeper.Draft) {
    for batch in RingRows.batches(draft) { _ = answer(.transact(batch)) }
  }

  private func answer(_ request: MetadataRequest) -> MetadataAnswer {
    if case .watch = request { return .failed(.unavailable) }
    var effects: [MetadataEffect] = []
    engine?.receive(request, token: 1, at: .zero, into: &effects)
    engine?.receiveWritten(at: .zero, into: &effects)
    for case .answer(_, let answer) in effects { return answer }
    return .failed(.unavailable)
  }

  func begin(_ request: MetadataRequest, token: UInt64) {
    let caller = client
    if case .transact = request, let interlude = beforeRepeat {
      beforeRepeat = nil
      _ = answer(request)
      interlude()
      client = caller
    }
    caller?.receive(answer(request), token: token)
  }

  func cancel(token: UInt64) {}

  /// Returns `base`, which the tests use as a counter, after the change; nil when the change fails.
  @discardableResult
  func change(_ keeper: RingKeeper, _ work: @escaping RingKeeper.Work) -> UInt64? {
    var base: UInt64?
    client = keeper
    keeper.change(work) { base = try? $0.get().base }
    return base
  }
}

@Suite("Keepers share one store", .timeLimit(.minutes(10)))
struct RingKeeperTests {
  /// Runs `body` on a loop, with two keepers that have read a store of 300 nodes.
  private func run(_ body: @escaping @Sendable (SharedStore, RingKeeper, RingKeeper) -> [UInt64?])
    throws -> [UInt64?]?
  {
    let loop = try EventLoop.start(index: 0)
    defer {
      loop.stop()
      loop.join()
    }
    return loop.call {
      var draft = RingKeeper.Draft(etcd: ClusterEtcd(id: 7))
      for id in UInt64(1)...300 { draft.relays[NodeID(id)] = ClusterRelay(nodeID: id) }
      let store = SharedStore(draft)
      let keepers = [1, 2].map { RingKeeper(store: store, loop: loop, own: NodeID($0)) }
      for keeper in keepers {
        keeper.use(store, id: 7)
        store.change(keeper) { _ in }
      }
      return body(store, keepers[0], keepers[1])
    }
  }

  @Test("A copy of more rows than one transaction takes is complete")
  func copy() throws {
    let counts = try run { _, a, _ in [UInt64(a.now.relays.count)] }
    #expect(counts == [300])
  }

  @Test("A change that lost the race runs again on the winner's state")
  func conflict() throws {
    let counts = try run { store, a, b in [a, b, a].map { store.change($0) { $0.base += 1 } } }
    #expect(counts == [1, 2, 3])
  }

  @Test("A repeated transaction counts once, also with another node's change in between")
  func repeated() throws {
    let counts = try run { store, a, b in
      store.beforeRepeat = { store.change(b) { $0.base += 10 } }
      return [store.change(a) { $0.base += 1 }, store.change(a) { _ in }]
    }
    #expect(counts == [1, 11])
  }

  @Test("A stale keeper refuses nothing that the latest state allows")
  func staleRefusal() throws {
    let counts = try run { store, a, b in
      store.change(a) { $0.base = 5 }
      return [
        store.change(b) { draft throws(Fault) in if draft.base == 0 { throw Fault(.conflict) } }
      ]
    }
    #expect(counts == [5])
  }

  @Test("A store that names its successor takes no change from any keeper")
  func moved() throws {
    let counts = try run { store, a, b in
      store.change(a) { $0.etcd = ClusterEtcd(id: 8) }
      return [a, b].map { store.change($0) { $0.base += 1 } }
    }
    #expect(counts == [nil, nil])
  }

  @Test("The first change after an upgrade stores the intent of the nodes before it")
  func intent() throws {
    let counts = try run { store, a, b in
      var ledger = RingLedger(current: RingMap(slotBits: 4))
      let nodes = (1...2).map { RingNode(id: NodeID($0), name: "n\($0)", region: "r\($0)") }
      try? ledger.stage(nodes)
      _ = try? ledger.apply(version: 0)
      // A keeper of 0.4.0 writes the map alone.
      var old = RingKeeper.Draft(ledger: ledger)
      old.etcd = ClusterEtcd(id: 7)
      store.write(old)
      store.change(a) { draft in
        try? draft.ledger.stage([nodes[0]])
        _ = try? draft.ledger.apply(version: 1, allowingLoss: true)
      }
      store.change(b) { _ in }
      let intent = b.now.intent
      return [b.now.ledger.current.nodes.count, intent.replicas(of: 3), intent.regions.count]
        .map { UInt64($0) }
    }
    #expect(counts == [1, 3, 2])
  }

  @Test("A move that a version without a bundled etcd has asked for waits for the operator")
  func wishForEtcd() throws {
    var draft = RingKeeper.Draft()
    draft.needsEtcd = true
    let written = try #require(RingRows.values(draft, stored: [:])[RingRows.needsEtcd])
    for (value, isDue) in [(written, true), ([], false)] {
      var rows = [RingRows.needsEtcd: RingRows.Row(value: value, modified: 1)]
      #expect(try RingRows.draft(&rows, slotBits: 4).needsEtcd == isDue)
    }
  }
}
