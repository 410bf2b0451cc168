/// The sizes by which a queue pages calls out, writes checkpoints and slices its work. Tests use small numbers.
public struct PagingSizes: Sendable {
  /// The calls in a page; at most 256. A page takes about 300 bytes of memory, so a smaller one would save little.
  public var pageCalls: ClosedRange<Int> = 16...256
  /// The calls at the front of a backlog that stay in memory while the queue has workers. Other lines keep an eighth of that.
  public var frontCalls = 512
  /// The calls of all lines together that may wait in memory for their pages to fill.
  public var fillingCalls = 32_768
  /// The lines of single callers, and as many of single users. Further ones share a line, as a line needs some calls in memory.
  public var callerLines = 1_024
  /// The calls of one group that are paged among other calls. Further ones get pages of their own, which need no index.
  public var indexedGroupCalls = 512
  /// The pages whose keys share one entry.
  public var keyPages = 64
  /// The calls that one slice of background work changes.
  public var sliceCalls = 64
  /// The entries for which a call stays in memory after a replay has changed it.
  public var replayCalls = 8_192
  /// The cost of a replay, in bytes, from which a checkpoint is written.
  public var tailBytes = 8 << 20
  /// A checkpoint also waits until the log has grown by so many times its own size.
  public var checkpointRatio = 8
  /// The bits of a call's hash that the index uses. Tests make hashes collide.
  public var hashMask = UInt32.max

  public init() {}
}
