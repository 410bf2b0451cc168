/// The free space of a node's volume, as its queues see it.
///
/// A queue stops in three stages. Below `disk.min_free` it refuses new calls. Below three quarters of that, a call with a large
/// result becomes a dead letter, and its queue starts no further calls. The queue stops answering when its owner has less than
/// an eighth, or when the followers that its quorum needs have less than half.
public enum DiskSpace: Sendable {
  case enough
  /// Below `disk.min_free`: no further request is stored.
  case short
  /// The rest of the volume is needed to finish and delete calls: no large result is stored.
  case critical

  /// Bytes by which a result may exceed its request while space is critical.
  static let resultSlackBytes = 4 << 10
  /// Bytes of entries that a queue rewrites in a second only because space is short.
  static let urgentMoveBytes = 64 << 10

  public init(freeBytes: Int, minFreeBytes: Int) {
    if minFreeBytes == 0 || freeBytes >= minFreeBytes {
      self = .enough
    } else {
      // Followers refuse every write below half of the minimum.
      self = freeBytes >= minFreeBytes / 4 * 3 ? .short : .critical
    }
  }
}
