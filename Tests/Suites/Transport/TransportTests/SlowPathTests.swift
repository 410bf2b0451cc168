import Base
import Http
import Loop
import Testing

@Suite("A slow connection between nodes") struct SlowPathTests {
  private struct Path {
    var reading = FlowGauge.Reading(at: .zero)
    var gauge: FlowGauge
    var total = FlowCounts()

    init(isFar: Bool) { gauge = FlowGauge(reading, isFar: isFar) }

    /// Each period has 100 segments, of which one is lost.
    mutating func run(periods: Int, seconds: Int64 = 1, bytes: Int, isFull: Bool) {
      for _ in 0..<periods {
        reading.time = reading.time + .seconds(seconds)
        reading.busyNanoseconds += seconds * 1_000_000_000
        reading.acknowledgedBytes += bytes
        reading.sentSegments += 100
        reading.lostSegments += 1
        gauge.wasFull = isFull
        total.add(gauge.receive(reading))
      }
    }
  }

  @Test("The queue holds 50 ms of a saturated path, within bounds", arguments: [false, true])
  func queue(isFar: Bool) {
    var path = Path(isFar: isFar)
    for (rate, bytes) in [(2_000_000, 100_000), (50_000, 8 << 10), (1 << 30, 4 << 20)] {
      path.run(periods: 1, bytes: rate, isFull: true)
      #expect(path.gauge.queueBytes == bytes)
    }
  }

  @Test("Little traffic does not make a path slow") func quiet() {
    var path = Path(isFar: false)
    path.run(periods: 10, bytes: 20_000, isFull: false)
    #expect(path.gauge.queueBytes == Limits.connectionQueueBytes)
    #expect(path.total.saturatedBytes == 0 && path.total.lostSegments == 10)
  }

  @Test("Only a near connection without a transfer is read rarely") func pace() {
    let soon: Instant = .zero + .milliseconds(250)
    #expect(Path(isFar: true).gauge.isDue(at: soon))
    var path: Path = Path(isFar: false)
    path.gauge.writtenBytes = 100
    #expect(!path.gauge.isDue(at: soon) && path.gauge.isDue(at: .zero + .milliseconds(1_500)))
    path.gauge.writtenBytes = 20_000
    #expect(path.gauge.isDue(at: soon))
    path.run(periods: 1, bytes: 20_000, isFull: false)
    #expect(!path.gauge.isDue(at: soon + .seconds(1)))
    path.reading.unsentBytes = 20_000
    path.run(periods: 1, bytes: 20_000, isFull: false)
    #expect(path.gauge.isDue(at: soon + .seconds(2)))
  }

  @Test("An outage is neither slowness nor loss") func outage() {
    var path = Path(isFar: false)
    path.run(periods: 10, bytes: 0, isFull: true)
    path.run(periods: 1, seconds: 20, bytes: 50_000, isFull: true)
    #expect(path.total == FlowCounts())
  }

  @Test("The rate of a transfer leaves its slow start out") func rate() {
    var path = Path(isFar: true)
    path.run(periods: 2, bytes: 30_000, isFull: true)
    path.run(periods: 5, bytes: 300_000, isFull: true)
    #expect(path.total.saturatedTime == .seconds(5) && path.total.saturatedBytes == 1_500_000)
  }

  @Test("A share with one stream gets as many turns as a share with ten") func turns() {
    func stream(_ share: String, bytes: Int = 20_000) -> HttpStream {
      let made = HttpStream()
      made.share = share
      made.enqueue(Bytes([UInt8](repeating: 0, count: bytes)))
      return made
    }
    let streams = (0..<10).map { _ in stream("acme") } + [stream("globex")]
    var turns = StreamTurns()
    var frames: [HttpStream] = []
    for round in 0..<101 {
      for one in round == 0 ? streams : turns.nextRound(quantum: 8_192) {
        while turns.admit(one, quantum: 8_192) { if round > 0 { frames.append(one) } }
      }
    }
    let counts = streams.map { one in frames.count { $0 === one } }
    #expect(counts == Array(repeating: 10, count: 10) + [100])
    let passes = turns.admit(stream("acme", bytes: 100), quantum: 8_192)
    #expect(passes)
  }
}
