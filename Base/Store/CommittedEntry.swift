public import Base

/// An entry of the node's log, as `Store.observe` reports it.
public struct CommittedEntry: Sendable {
  /// The log's sequence behind the entry: the number that the authors of its sets get.
  public var position: UInt64
  public var sets: [WriteSet]
  /// For each set, whether its author asked for a sync.
  public var requiresSync: [Bool]
}

/// The observer of all writes. An object, as a closure behind a lock gets one more wrapping with each read.
final class WriteObserver: Sendable {
  let receive: @Sendable (CommittedEntry) -> Void
  init(_ receive: @escaping @Sendable (CommittedEntry) -> Void) { self.receive = receive }
}
