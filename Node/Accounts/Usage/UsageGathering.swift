/// Waits for every shard's counts. On loop 0 only.
final class UsageGathering: @unchecked Sendable {
  private var left: Int
  private let done: () -> Void
  init(shards: Int, _ done: @escaping () -> Void) {
    left = shards
    self.done = done
  }
  func receive() {
    left -= 1
    if left == 0 { done() }
  }
}
