import Base
import BaseCrypto
import CModuleHost
import CallVectors

// The exports of a module that has the core's sources and primitives, and tests in place of an agent.
// Tests/System/clients/module_probe.py is its host, and reads what it prints.

nonisolated(unsafe) private var current: DecoderRun?

func say(_ text: String) { host_print(Array(text.utf8), text.utf8.count) }

/// Precedes all other exports. Prints the name of each decoder, and the millionths of inputs that it has to accept.
@_expose(wasm, "start")
@_cdecl("probe_start")
public func probeStart() {
  Bytes([UInt8](repeating: 1, count: 32)).withUnsafeBytes { Random.reseed($0) }
  for decoder in CoreDecoder.all { say("\(decoder.name) \(decoder.wantedShare)") }
}

/// Checks the vectors, whose file the import `answer` gives. Prints the failures, and returns the number of sections.
@_expose(wasm, "vectors")
@_cdecl("probe_vectors")
public func probeVectors(_ count: Int) -> Int {
  var file = [UInt8](repeating: 0, count: count)
  host_answer(&file)
  guard let checks = VectorChecks(file) else { return 0 }
  for failure in checks.sections.flatMap(checks.failures) { say(failure) }
  return checks.sections.count
}

@_expose(wasm, "choose")
@_cdecl("probe_choose")
public func probeChoose(_ decoder: Int, _ seed: UInt64) {
  current = CoreDecoder.all[decoder].start(seed)
}

/// Runs inputs of the chosen decoder, and returns how many it has accepted. A finding is printed, and traps.
@_expose(wasm, "fuzz")
@_cdecl("probe_fuzz")
public func probeFuzz(_ first: UInt64, _ end: UInt64) -> Int {
  (first..<end).count(where: valid(current).run)
}

/// Prints the last input, also after a trap, and returns its number.
@_expose(wasm, "last_input")
@_cdecl("probe_last_input")
public func probeLastInput() -> UInt64 {
  say(Text.hex(valid(current).mutator.bytes))
  return valid(current).number
}
