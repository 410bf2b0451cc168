import Base

/// One channel as a disk has it.
struct ChannelRows: Hashable {
  struct Entry: Hashable {
    var sequence: UInt64
    var message: Int
  }

  var entries: [Entry] = []
  /// Readers are told of a loss of whatever is missing below this sequence.
  var base: UInt64 = 0

  mutating func append(_ message: Int) {
    entries.append(Entry(sequence: max(base, (entries.last?.sequence ?? 0) + 1), message: message))
  }
}

enum RecoveryViolation: Hashable {
  case silentLoss
  case reusedSequence
  /// The winner lacks a message that a voter has.
  case needlessLoss
  case falseAlarm
  /// The slot is not served, although enough nodes are up.
  case stuck
}

/// Judges a history by what clients were told and by what has really happened to the disks. It does not import the engines, and
/// knows no rank and no trust.
struct RecoveryOracle: Hashable {
  private(set) var violation: RecoveryViolation?
  /// Every entry that was ever acknowledged or delivered.
  private var released: [ChannelRows.Entry] = []
  /// The entries that clients have seen last, without those that an election has given up since.
  private var current: [ChannelRows.Entry] = []
  /// By node: a fault may have taken acknowledged writes from the disk, and the slot has not been put right there since.
  var mayHaveForgotten = [false, false, false]
  /// A loss is to be reported, and no client has been served since. A second decision then adds no report.
  private var isAlarmPending = false

  mutating func report(_ found: RecoveryViolation) { violation = violation ?? found }

  /// Takes the rows in which an owner has just numbered a message.
  mutating func receiveWritten(_ rows: ChannelRows) {
    let sequence = rows.entries.last!.sequence
    if released.contains(where: { $0.sequence >= sequence }) { report(.reusedSequence) }
  }

  /// Takes the rows that an owner with a quorum shows to clients. Below a reported loss, they may have an older message that was
  /// never acknowledged in the place of a lost one: a replica cannot tell which of its last entries were released.
  mutating func receiveReleased(_ rows: ChannelRows) {
    for old in released where old.sequence >= rows.base && !rows.entries.contains(old) {
      report(old.sequence == rows.base ? .reusedSequence : .silentLoss)
    }
    for entry in rows.entries where !released.contains(entry) { released.append(entry) }
    current = rows.entries
    isAlarmPending = false
  }

  /// Takes the rows of an election's winner, and those of the other nodes that could have won.
  mutating func receiveElection(winner: ChannelRows, others: [ChannelRows]) {
    let lost = current.filter { !winner.entries.contains($0) }
    if others.contains(where: { $0.entries.contains(where: lost.contains) }) {
      report(.needlessLoss)
    }
    current.removeAll(where: lost.contains)
  }

  /// Takes the decision to report a loss. It is justified only if a quorum could have acknowledged a write that none of its
  /// nodes can speak for. `mayBeAlone`: no follower has heard from this owner that it waits for quorums.
  mutating func receiveAlarm(owner: Int, mayBeAlone: Bool, isUp: (Int) -> Bool) {
    if exchange(&isAlarmPending, with: true) { return }
    let silent = mayHaveForgotten.indices.filter { mayHaveForgotten[$0] || !isUp($0) }
    if !silent.contains(owner) || silent.count < 2 && !mayBeAlone { report(.falseAlarm) }
  }
}
