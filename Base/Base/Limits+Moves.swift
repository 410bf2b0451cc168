// Slots on their way from node to node.
extension Limits {
  /// Publishes, and bytes of them, held for a slot while it is handed over; more: `unavailable`.
  public static let moveHeldMessages = 4_096
  public static let moveHeldBytes = 8 << 20
  /// Records, and bytes of them, that a copy may lag behind for its slot to be sealed: they are sent while publishes wait.
  /// Twice as much for each `moveLagSeconds` that a slot is written to faster, up to `moveLagDoublings`.
  public static let moveSealLag: UInt64 = 256
  public static let moveSealBytes: UInt64 = 4 << 20
  public static let moveLagSeconds: Int64 = 5
  public static let moveLagDoublings: Int64 = 4
  /// Records of a slot asked of the host in one piece, and pieces on their way to the target.
  public static let moveChunkRecords: UInt64 = 1_024
  public static let moveChunksInFlight: UInt64 = 4
  /// Milliseconds a slot stays sealed without the target's word; then it is opened again, and tried later, for twice
  /// as long and once more: for less than publishes are held.
  public static let moveSealMilliseconds: Int64 = 2_000
  public static let moveSealDoublings: Int64 = 2
  /// Milliseconds between two tries of a step of a move.
  public static let moveRetryMilliseconds: Int64 = 500
  /// Slots that leave one node at once for one other; others wait. Those with no more bytes of records than `moveSmallBytes`
  /// count apart, and so do empty ones: they cost messages between nodes, and hardly anything else.
  public static let moveSlotsAtOnce = 16
  public static let moveSmallSlotsAtOnce = 32
  public static let moveEmptySlotsAtOnce = 128
  public static let moveSmallBytes: UInt64 = 64 << 10
  /// Slots whose content is measured in one piece of work.
  public static let moveLookSlots = 256
  /// Slots that wait after a failed seal and lend their places to others meanwhile; further ones keep theirs.
  public static let movePlacesGiven = 64
  /// Seconds in which no slot reached a node; small slots that wait for that node then no longer hold back empty slots for
  /// others. Longer than a seal mostly lasts.
  public static let moveStuckSeconds: Int64 = 5
  /// Bytes of one page of a slot on its way, but for a record that is larger by itself.
  public static let movePageBytes = 256 << 10
  /// Bytes per second that all slots leaving a node are copied with while they are served: messages go first.
  public static let moveBytesPerSecond = 32 << 20
  /// Milliseconds until the answer to a page or a word of a hand-over; later ones count as lost.
  public static let moveCallMilliseconds: Int64 = 5_000
  /// Seconds until deletions of large slots are flushed from memory, one flush for all of that time.
  public static let moveFlushSeconds: Int64 = 2
  /// Milliseconds that questions about empty slots wait for more of them, to change the map once for all.
  public static let moveGatherMilliseconds: Int64 = 50
  /// Milliseconds that a sealed slot in use waits for other sealed slots, to share one change of the map with them.
  public static let moveCompanyMilliseconds: Int64 = 10
  /// Milliseconds in which no empty slot begins to move: after a new layout, and after a used slot's seal and hand-over.
  public static let moveRestMilliseconds: Int64 = 300
  /// Empty slots that begin to move in one tick, on a busy and on an idle machine; further ones wait for the next tick.
  public static let moveEmptySlotsATick = 4...32
  /// Milliseconds by which a tick may be late before fewer empty slots begin.
  public static let moveLateMilliseconds: Int64 = 3
  /// After a new layout, slots in use wait until ticks have been on time for so many milliseconds, but no more than so many
  /// seconds: a node that is always busy still gives its slots away.
  public static let moveCalmMilliseconds: Int64 = 100
  public static let moveCalmWaitSeconds: Int64 = 3
  /// Milliseconds between two looks for due steps of hand-overs, and at how far the logs have grown.
  public static let moveTickMilliseconds: Int64 = 20
}
