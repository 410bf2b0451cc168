internal import Base
internal import Loop

/// Spreads the Initial packets of a listener over the turns of its loop. A key exchange costs far more than other packets,
/// so open connections would otherwise wait behind every burst of handshakes.
final class InitialQueue {
  /// The time for Initial packets in a turn. A busy loop with a backlog gives them a quarter of its other work's time.
  private static let slice = Duration.microseconds(100)

  private unowned let endpoint: QuicEndpoint
  private var packets: ArraySlice<(bytes: [UInt8], path: DatagramPath)> = []
  private var queuedBytes = 0

  init(_ endpoint: QuicEndpoint) { self.endpoint = endpoint }

  func add(_ packet: UnsafeRawBufferPointer, _ path: DatagramPath) {
    guard queuedBytes < Limits.quicInitialBytes else {
      return TransportCounts.shared.quicDropped.increment()
    }
    if packets.isEmpty { scheduleSlice() }
    packets.append((Array(packet), path))
    queuedBytes += packet.count
  }

  /// A timer that is not due yet runs in the next turn, after this turn's output has left.
  private func scheduleSlice() {
    let paused = ContinuousClock.now
    endpoint.loop.schedule(after: Interval(nanoseconds: 1)) { [weak self] in
      let now = ContinuousClock.now
      self?.work(until: now + max(InitialQueue.slice, (now - paused) / 4))
    }
  }

  private func work(until deadline: ContinuousClock.Instant) {
    while let (bytes, path) = packets.popFirst() {
      queuedBytes -= bytes.count
      bytes.withUnsafeBytes { endpoint.dispatch($0, path) }
      if ContinuousClock.now >= deadline { break }
    }
    // A slice keeps the elements that were popped.
    if packets.isEmpty { packets = [] } else { scheduleSlice() }
  }
}
