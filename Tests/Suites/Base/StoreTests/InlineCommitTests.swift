import Base
import Glibc
import Report
import Store
import Testing

@Suite(.timeLimit(.minutes(10))) struct InlineCommitTests {
  /// Opens a store whose log has a segment, and whose commit thread sleeps.
  private func idleStore(_ path: String) throws -> Store {
    let store = try Store(path: path, options: small())
    try store.write(set(0), synced: false)
    try #require(eventually { store.commitUnderWay == nil })
    return store
  }

  /// Commits a set, and returns whether the calling thread did the work. `during` runs inside such a commit.
  private func isInline(
    _ set: WriteSet, synced: Bool = false, in store: Store,
    onStall: @escaping @Sendable () -> Void = {}, during: @escaping @Sendable () -> Void = {}
  ) -> Bool {
    let caller = pthread_self()
    let isInline = Lock(false)
    let done = Signal()
    store.submit(set, synced: synced, isDeferred: true) { _ in
      if pthread_self() == caller {
        isInline.withLock { $0 = true }
        during()
      }
      done.raise()
    }
    store.commitInline(onStall: onStall)
    done.wait()
    return isInline.withLock { $0 }
  }

  @Test("A sync and a new segment are left to the commit thread", arguments: [true, false])
  func leftToThread(synced: Bool) throws {
    let scratch = try Scratch()
    let store = try idleStore(scratch.data)
    let bytes = synced ? 100 : 1 << 20
    #expect(!isInline(set(1, bytes: bytes), synced: synced, in: store))
    #expect(try store.get(.state, key: key(1)) == value(1, bytes: bytes))
    try store.close()
  }

  @Test("An inline commit that blocks is reported, and later writes wait for it")
  func stall() throws {
    let scratch = try Scratch()
    let store = try idleStore(scratch.data)
    let stalled = Signal()
    let events = Lock<[String]>([])
    let block: @Sendable () -> Void = {
      store.submit(set(2), synced: false) { _ in events.withLock { $0.append("later write") } }
      stalled.wait()
      events.withLock { $0.append(store.commitUnderWay == nil ? "idle" : "under way") }
    }
    #expect(eventually { isInline(set(1), in: store, onStall: { stalled.raise() }, during: block) })
    #expect(eventually { events.withLock { $0 } == ["under way", "later write"] })
    try store.close()
  }

  @Test("Commits of several threads are answered in the order of the log, and survive a restart")
  func threads() throws {
    let scratch = try Scratch()
    let store = try idleStore(scratch.data)
    let positions = Lock<[UInt64]>([])
    let threads = (0..<4).map { thread in
      WorkerThread(named: "writer") {
        let done = Signal()
        for n in stride(from: thread, to: 2_000, by: 4) {
          store.submit(set(n, bytes: 1_000), synced: n % 101 == 0, isDeferred: true) { result in
            if case .success(let position) = result { positions.withLock { $0.append(position) } }
            done.raise()
          }
          store.commitInline {}
          done.wait()
        }
      }
    }
    for thread in threads { thread.join() }
    try store.close()
    let answered = positions.withLock { $0 }
    #expect(answered.count == 2_000)
    #expect(answered == answered.sorted())
    let again = try Store(path: scratch.data, options: small())
    for n in 0..<2_000 { #expect(try again.get(.state, key: key(n)) == value(n, bytes: 1_000)) }
    try again.close()
  }
}
