internal import CSys
internal import Glibc

/// The signals a node answers to, taken one by one on the main thread.
public struct Signals: Sendable {
  public enum Kind: Sendable { case terminate, interrupt, hangUp }

  /// Blocks these signals in this thread and in all that it starts later: first thing in `main`.
  public init() { sys_signals_block() }

  /// Waits for the next one.
  public func next() -> Kind {
    switch sys_signal_wait() {
    case 1: .hangUp
    case 2: .interrupt
    default: .terminate
    }
  }

  /// Waits for the next one; nil: none has come in time.
  public func next(withinSeconds seconds: Int) -> Kind? {
    let kinds: [Int32: Kind] = [SIGHUP: .hangUp, SIGINT: .interrupt, SIGTERM: .terminate]
    var set = sigset_t()
    var limit = timespec(tv_sec: seconds, tv_nsec: 0)
    for number in kinds.keys { sigaddset(&set, number) }
    return kinds[sigtimedwait(&set, nil, &limit)]
  }

  /// True when the process has been told to end and `next` has not yet said so.
  public var endIsPending: Bool { sys_signal_is_pending() != 0 }

  /// Asks this process to end, as SIGTERM from outside would.
  public static func terminateSelf() { sys_signal_terminate() }
}

/// The standard streams, unbuffered.
public enum StandardStream: Int32, Sendable {
  case output = 1
  case error = 2

  /// False when the other end is gone.
  @discardableResult public func write(_ text: String) -> Bool {
    var text = text
    return text.withUTF8 { sys_write_all(rawValue, $0.baseAddress, $0.count) == 0 }
  }
}

/// Keeps 0, 1 and 2 for the standard streams where the caller closed one: a database file or socket that got such a number
/// would get the output. First thing in `main`.
public func keepStandardStreamNumbers() { sys_keep_stream_numbers() }

/// Keys, tokens and messages pass through memory; a core dump of this process shall hold none of them.
/// False when the kernel cannot do it.
@discardableResult public func leaveMemoryOutOfCoreDumps() -> Bool { sys_dump_no_memory() == 0 }

/// Memory that was used once is used again rather than given back: a memtable's blocks come and go many times a minute,
/// and the kernel clears every page of a block that it hands out anew, at a cost of up to 5 us a KiB.
/// Each heap keeps a 64th of the process's limit, up to 256 MiB. First thing in `main`.
public func keepMemoryForReuse(limitBytes: Int = .max) {
  let freeBytes: Int = min(max(limitBytes / 64, 2 << 20), 256 << 20)
  sys_keep_memory(Int32(min(freeBytes, 32 << 20)), Int32(freeBytes))
}

/// Has all threads share `count` heaps. By default glibc gives each thread a heap of its own, up to eight for each core, and each
/// heap keeps the free memory of its largest burst. Call it before the first thread starts, because glibc reads the limit once.
/// A node asks for two more heaps than it has event loops. `MALLOC_ARENA_MAX` in the environment overrides the number.
public func limitHeaps(to count: Int) { sys_limit_arenas(Int32(count)) }

/// Returns the free pages inside all heaps to the kernel. It locks one heap at a time. Never on a loop.
public func trimHeaps() { sys_trim_heaps() }

/// Returns the free pages at the end of this thread's heap, which `trimHeaps` cannot reach: at most 64 MiB.
public func trimOwnHeap() { sys_trim_own_heap() }

/// Crashes end the process at once, without the runtime's backtrace: it shows what registers point at, and
/// where threads mask its signal, as RocksDB's do, it never ends, so nothing starts the node again.
public func leaveCrashesToTheKernel() { sys_plain_crashes() }

/// Ends the process.
public func endProcess(_ code: Int32) -> Never { sys_exit(code) }
