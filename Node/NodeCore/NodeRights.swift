/// The policies and bans of all tenants, as this node knows them. From any thread.
package final class NodeRights: Sendable {
  package struct Snapshot: Sendable {
    package var table: RightsTable = RightsTable()
    /// False until a starting node has asked the other nodes for the changes that it has missed. Queues start no call before.
    package var isCurrent: Bool = false
    /// Rises with each change.
    package fileprivate(set) var edition: UInt64 = 0

    package init() {}
  }

  private let state: Guarded<Snapshot> = Guarded(Snapshot())
  private let observers: Guarded<[@Sendable () -> Void]> = Guarded([])

  package var snapshot: Snapshot { state.value }

  /// `changed` is called after each change, on the thread that has made it.
  package func observe(_ changed: @escaping @Sendable () -> Void) {
    observers.change { $0.append(changed) }
  }

  package func change(_ work: (inout Snapshot) -> Void) {
    state.change {
      work(&$0)
      $0.edition += 1
    }
    for changed in observers.value { changed() }
  }
}
