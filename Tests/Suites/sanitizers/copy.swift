// The thread sanitizer reports a race in this correct program. One thread copies an array under a lock, reads its copy,
// and releases it. The other changes the array under that lock, in place only if the reference count says that no copy
// is left. The count orders the two accesses, but it is kept in the runtime, where the sanitizer does not see it.
import Dispatch
import Glibc

final class Numbers: @unchecked Sendable {
  private let lock: DispatchSemaphore = DispatchSemaphore(value: 1)
  private var all: [Int] = Array(1...3)

  @inline(never) func copy() -> [Int] {
    lock.wait()
    defer { lock.signal() }
    return all
  }

  @inline(never) func change() {
    lock.wait()
    defer { lock.signal() }
    all[0] += 1
  }
}

let numbers = Numbers()
DispatchQueue.global().async { print(numbers.copy().reduce(0, +)) }
// Any other way to wait would order the accesses for the sanitizer.
usleep(500_000)
numbers.change()
