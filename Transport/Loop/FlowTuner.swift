internal import Base
internal import CSys

/// Applies a `FlowGauge` to the socket of a connection between nodes.
///
/// It limits the kernel's unsent bytes (`TCP_NOTSENT_LOWAT`) and the connection's own output. A connection is *slow* while that
/// limit is under 256 KiB, and a far one begins as slow. A proxy or a detour hides the path from TCP: its buffers delay all
/// tenants of a connection, and its loss is not seen.
final class FlowTuner {
  /// From this round trip on, a connection asks for BBR. CUBIC takes every loss for congestion: at 0.5 % and 200 ms it carries
  /// about 1 Mbit/s of any link. An operator who does not want BBR adds `congctl lock cubic` to the route.
  private static let farMicroseconds: Int64 = 10_000

  private let descriptor: Int32
  private let lacksBbr: Bool
  private var gauge: FlowGauge

  /// nil: the kernel gives no figures, so the socket keeps its defaults.
  init?(_ descriptor: Int32, at now: Instant) {
    var flow = sys_flow()
    guard sys_read_flow(descriptor, &flow) == 0, flow.sent_segments > 0 else { return nil }
    let isFar: Bool = flow.shortest_round_trip_us >= Self.farMicroseconds
    self.descriptor = descriptor
    lacksBbr = isFar && sys_use_bbr(descriptor) != 0
    gauge = FlowGauge(Self.reading(flow, at: now), isFar: isFar)
    sys_limit_unsent(descriptor, Int32(gauge.queueBytes))
  }

  func noteFullSocket() { gauge.wasFull = true }
  func noteWritten(_ bytes: Int) { gauge.writtenBytes &+= bytes }

  /// Measures the connection if that is due, and reports to its wire. Returns the bytes that a queue may hold.
  func update(at now: Instant, for wire: Wire) -> Int {
    var flow = sys_flow()
    guard gauge.isDue(at: now), sys_read_flow(descriptor, &flow) == 0 else {
      return gauge.queueBytes
    }
    let before: Int = gauge.queueBytes
    wire.receiveFlow(gauge.receive(Self.reading(flow, at: now)), lacksBbr: lacksBbr)
    if gauge.queueBytes != before { sys_limit_unsent(descriptor, Int32(gauge.queueBytes)) }
    return gauge.queueBytes
  }

  private static func reading(_ flow: sys_flow, at now: Instant) -> FlowGauge.Reading {
    var reading = FlowGauge.Reading(at: now)
    reading.acknowledgedBytes = Int(flow.acknowledged_bytes)
    reading.unsentBytes = Int(flow.unsent_bytes)
    reading.busyNanoseconds = flow.busy_us * 1_000
    reading.sentSegments = flow.sent_segments
    reading.lostSegments = flow.lost_segments
    return reading
  }
}
