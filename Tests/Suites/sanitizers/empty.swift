// The thread sanitizer reports a race in this correct program, whose threads share no variable. All empty arrays have
// one storage, and the standard library's initialiser writes the count 0 over the 0 that is there.
import Dispatch
import Glibc

@inline(never) func filled(_ count: Int) -> [UInt8] {
  [UInt8](unsafeUninitializedCapacity: count) { bytes, initialised in
    bytes.initialize(repeating: 1)
    initialised = count
  }
}

// The compiler must not know that the count is 0.
DispatchQueue.global().async { print(filled(Int(CommandLine.argc) - 1)) }
// Any other way to wait would order the accesses for the sanitizer.
usleep(500_000)
print(filled(Int(CommandLine.argc) - 1))
