import DataPlane
import NodeCore

/// Measures the process's memory, which corrects wrong estimates, and has the allocator return its free pages. It has a thread of
/// its own, as a trim can take many milliseconds.
final class MemoryWatch: Sendable {
  private static let reliefPause: Interval = .milliseconds(100)

  private let stopSignal: Signal
  private let thread: WorkerThread

  init(_ plane: DataPlaneHost) {
    let signal = Signal()
    stopSignal = signal
    thread = WorkerThread(named: "memory") { Self.run(plane, until: signal) }
  }

  /// Once, before the store closes.
  func stop() {
    stopSignal.raise()
    thread.join()
  }

  private static func run(_ plane: DataPlaneHost, until stop: Signal) {
    let memory: NodeMemory = plane.node.memory
    var schedule = TrimSchedule(limitBytes: memory.limitBytes, first: measure(memory))
    var relievesAt: Instant = .zero
    while !stop.wait(milliseconds: Int(schedule.period.nanoseconds / 1_000_000)) {
      var sample: TrimSchedule.Sample = measure(memory)
      if schedule.receive(sample) {
        trim(plane)
        sample = measure(memory)
        schedule.finishTrim(sample)
      }
      memory.receive(processBytes: sample.processBytes)
      let pressure: MemoryPressure = memory.pressure
      guard pressure != .none, sample.time >= relievesAt else { continue }
      relievesAt = sample.time + reliefPause
      plane.eachShard { $0.payloads.relieve(pressure) }
    }
  }

  private static func measure(_ memory: NodeMemory) -> TrimSchedule.Sample {
    TrimSchedule.Sample(
      processBytes: ProcessFacts.anonymousBytes(), countedBytes: memory.usedBytes,
      cpuSeconds: ProcessFacts.cpuSeconds(), at: Timestamp.monotonic())
  }

  private static func trim(_ plane: DataPlaneHost) {
    plane.node.store.releaseSpareMemory()
    trimHeaps()
    plane.eachShard { _ in trimOwnHeap() }
    for _ in 0..<Limits.readerThreads { plane.node.store.read { _ in trimOwnHeap() } }
  }
}
