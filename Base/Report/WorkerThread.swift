internal import Base
internal import CSys
internal import Glibc

/// A running thread of ours. Join it before the objects that it uses go away.
public struct WorkerThread: Sendable {
  private let handle: pthread_t

  /// Starts a thread called `name` (at most 15 bytes are shown by the kernel).
  public init(named name: String, _ body: @escaping @Sendable () -> Void) {
    let start = Unmanaged.passRetained(ThreadStart(name: name, body: body))
    var made = pthread_t()
    let failed = pthread_create(&made, nil, runThread, start.toOpaque())
    invariant(failed == 0, "thread \(name) not started: errno \(failed)")
    handle = made
  }

  /// Starts a thread that nobody joins. Any other thread keeps its stack until `join`, also after its end.
  public static func detach(named name: String, _ body: @escaping @Sendable () -> Void) {
    _ = WorkerThread(named: name) {
      pthread_detach(pthread_self())
      body()
    }
  }

  /// Waits for the end of the thread. Call it once, from another thread.
  public func join() { pthread_join(handle, nil) }

  /// Replaces `join` for a thread that nobody waits for any more: its stack is freed when it ends.
  public func abandon() { pthread_detach(handle) }
}

private final class ThreadStart {
  let name: String
  let body: @Sendable () -> Void
  init(name: String, body: @escaping @Sendable () -> Void) {
    self.name = name
    self.body = body
  }
}

private func runThread(_ raw: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
  guard let raw else { return nil }
  let start = Unmanaged<ThreadStart>.fromOpaque(raw).takeRetainedValue()
  sys_name_thread(String(decoding: start.name.utf8.prefix(15), as: UTF8.self))
  // Signals belong to the thread that asked for them, never to a worker.
  var all = sigset_t()
  sigfillset(&all)
  pthread_sigmask(SIG_BLOCK, &all, nil)
  start.body()
  return nil
}

/// A counting semaphore: how one thread wakes another that has no epoll.
public final class Signal: @unchecked Sendable {
  private let semaphore: UnsafeMutablePointer<sem_t>

  public init() {
    semaphore = .allocate(capacity: 1)
    invariant(sem_init(semaphore, 0, 0) == 0, "semaphore not made")
  }

  deinit {
    sem_destroy(semaphore)
    semaphore.deallocate()
  }

  public func raise() { sem_post(semaphore) }

  /// Waits without sleeping. False when `microseconds` passed first.
  public func look(microseconds: Int) -> Bool {
    let until = sys_monotonic_ns() + Int64(microseconds) * 1_000
    while sem_trywait(semaphore) != 0 { if sys_monotonic_ns() >= until { return false } }
    return true
  }

  public func wait() {
    while sem_wait(semaphore) != 0 && errno == EINTR {}
  }

  /// False when `milliseconds` passed first.
  public func wait(milliseconds: Int) -> Bool {
    // The bound, 34 years, keeps the nanoseconds from overflowing.
    sys_semaphore_wait(semaphore, Int64(min(milliseconds, 1 << 40)) * 1_000_000) == 0
  }
}
