import DataPlane
import NodeCore
import Replication
import SlotStore

/// The one place that raises the base of slots, so that no sequence means two messages after a loss.
///
/// The rows are written with `finishesWork`: without them, a node with a full disk could not serve the slots or hand them on.
///
/// A base is a multiple of 2^40 above every base that the voters and the map know. Earlier messages stay readable, and cursors
/// pass over the sequences between. `ChannelService.Read` reports them as `lost_from`, and agents as `messages_lost`; the
/// protocols of Skytale and SLIM cannot. A lost message that its producer repeats is published anew. An MLS group keeps its
/// generation, but a member that had not read a lost commit must rejoin. After the restore of an old backup, bases exceed 2^53.
///
/// If a whole quorum's disks are lost, a late replica may win, and show a message that was never acknowledged at a sequence that
/// another message had. The loss is reported all the same.
struct NewBase: Sendable {
  let slots: [UInt16]
  /// The sequence at which the slots' channels continue; 0 without slots.
  private(set) var value: UInt64 = 0
  private let reason: SlotLossReason

  /// Puts the base into `set`. `isRecorded`: the slots' rows here have won the map's last election. Blocks on the disk.
  init(
    for slots: [UInt16], _ reason: SlotLossReason, by map: RingMap?, isRecorded: Bool = false,
    on node: NodeContext,
    into set: inout WriteSet
  ) throws(Fault) {
    self.slots = slots
    self.reason = reason
    if slots.isEmpty { return }
    let rows = SlotLossRows(store: node.store)
    // A replica may have a base that neither this node nor the map has heard of.
    let replicated = (try? rows.bases())?.values.max() ?? 0
    let highest = max(try rows.highest(), node.highestBase.value, replicated)
    let present = isRecorded ? try rows.bases() : nil
    let base = SlotArrival.base(for: slots, in: map, highest: highest) { slot in
      present.map { $0[slot] ?? 0 }
    }
    try SlotLossRows.put(slots, reason, base: base, at: node.clock.now, into: &set)
    SlotLossRows.put(highest: max(highest, base), into: &set)
    node.highestBase.change { $0 = max($0, base) }
    value = base
  }

  /// Tells the engines, once the rows are written and before the slots are served.
  func announce(to plane: DataPlaneHost) { plane.passLoss(of: slots, reason, base: value) }

  /// Raises the base in a write of its own. Waits for the disk: on no loop but the cluster's.
  static func raise(
    for slots: [UInt16], _ reason: SlotLossReason, by map: RingMap?, isRecorded: Bool = false,
    in plane: DataPlaneHost
  ) throws(Fault) {
    var set = WriteSet()
    let base = try NewBase(
      for: slots, reason, by: map, isRecorded: isRecorded, on: plane.node, into: &set)
    try plane.node.store.write(set, synced: true, finishesWork: true)
    base.announce(to: plane)
  }
}
