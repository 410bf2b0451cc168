import Base
import ChannelMessages

/// The places of a call's states. Most calls have none, and do not pay for the lists.
///
/// The entry with a state's last piece drops the saved state and puts the draft in its place, so a crash leaves one whole
/// state. A draft is dropped when its lease ends. A saved state stays for as long as the request, so that a retry goes on
/// from it.
final class StatePieces {
  /// The saved state, then its question if it has one, and then the answer.
  var saved: PieceList = PieceList()
  /// The state that the lease's worker is sending.
  var draft: PieceList = PieceList()

  var count: Int { saved.count + draft.count }
  var cost: Int { saved.cost + draft.cost }
  var entryBytes: Int { saved.entryBytes + draft.entryBytes }
  var floor: LogPlace { min(saved.floor, draft.floor) }
}

extension Call {
  /// The stored piece behind an index of a download.
  struct Source {
    let side: Side
    let index: Int
    var role: QueueRole = .unspecified
  }

  /// The indexes that a cursor can still get. A worker that saves a state has no further use for the earlier one.
  func download(_ side: Side) -> Range<Int> {
    guard side == .input else { return 0..<output.count }
    let resumed: Int = Int(row.resumePieces)
    let isUnchanged: Bool = row.rolePieces == 0 && row.resumePieces == row.nextResumePieces
    return (isUnchanged ? 0 : resumed)..<resumed + input.count
  }

  /// The side `input` stands for the download of the call's lease, or of the next lease if the call waits.
  func source(of index: Int, _ side: Side) -> Source {
    guard side == .input else { return Source(side: side, index: index) }
    if row.isLastTurn {
      let left: Int = input.count - 1 - index
      return Source(
        side: .input, index: index, role: left > 1 ? .state : left == 1 ? .stateEnd : .unspecified)
    }
    let resumed: Int = Int(row.state == .leased ? row.resumePieces : row.nextResumePieces)
    if index >= resumed { return Source(side: .input, index: index - resumed) }
    if index == row.questionIndex { return Source(side: .saved, index: index + 1, role: .answer) }
    return Source(
      side: .saved, index: index, role: index + 1 < row.statePieces ? .state : .stateEnd)
  }

  /// The call must be asking.
  var questionSource: Source { Source(side: .saved, index: row.questionIndex, role: .question) }
}
