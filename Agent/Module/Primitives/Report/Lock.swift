/// A host with one thread has nothing to lock.
public final class Lock<Value>: @unchecked Sendable {
  private var value: Value

  public init(_ value: Value) { self.value = value }
  public func withLock<R>(_ body: (inout Value) -> R) -> R { body(&value) }
}
