package import Base
import Engine
package import Store

/// Reads and writes of the store for engines, in rows.
extension Store {
  /// The rows that `Effect.load` wants. `grantID`: the id by which grants name the channel, if that is another.
  package func stateRows(of channel: ChannelID, grantID: ChannelID? = nil) throws(Fault) -> [Row] {
    var rows: [Row] = []
    for kind in StateKind.loaded {
      let id = kind == StateKind.grant ? grantID ?? channel : channel
      rows += try self.rows(.state, prefix: StateKind.prefix(kind, id))
    }
    return rows
  }

  /// The next log index of every slot that has one.
  package func slotHeads(below count: Int) throws(Fault) -> [(slot: UInt16, next: UInt64)] {
    var heads: [(slot: UInt16, next: UInt64)] = []
    for slot in 0..<count {
      let head = try slotHead(UInt16(slot))
      if head > 0 { heads.append((UInt16(slot), head + 1)) }
    }
    return heads
  }
}
