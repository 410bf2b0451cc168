import Base
import Loop
import P2PHost

/// Asks for 32 bytes back again and again, and notes how long each answer takes.
final class PingSeries: PeerStreamDriver {
  private let count: Int
  private let loop: EventLoop
  private let done: (String) -> Void
  private var times: [Int64] = []
  private var began: ContinuousClock.Instant = .now
  private var missing = 0

  init(_ count: Int, _ loop: EventLoop, _ done: @escaping (String) -> Void) {
    self.count = count
    self.loop = loop
    self.done = done
  }

  override func receiveOpened() { ask() }

  private func ask() {
    missing = 32
    began = .now
    _ = stream?.write([UInt8](repeating: 7, count: missing)[...])
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    missing -= bytes.count
    if missing > 0 { return }
    times.append(Int64((ContinuousClock.now - began) / .microseconds(1)))
    if times.count < count {
      loop.schedule(after: .milliseconds(1)) { [weak self] in self?.ask() }
      return
    }
    times.sort()
    done("ok \(times[times.count / 2]) \(times[times.count * 99 / 100])")
    stream?.finish()
  }

  override func receiveClosed(_ reason: String) {
    if times.count < count { done("error \(reason) after \(times.count) pings") }
  }
}

/// Opens streams one after the other, fills each, and reads nothing of what comes back. They stay as long as the connection.
final class Flood {
  /// Streams that wait to be taken at a time; a connection lets no more of them wait than 256.
  private static let atOnce = 200

  private let link: PeerLink
  private let name: String
  private let count: Int
  private var done: ((String) -> Void)?
  private var begun = 0
  private var opened = 0
  private var refused = 0

  init(_ link: PeerLink, _ name: String, _ count: Int, _ done: @escaping (String) -> Void) {
    self.link = link
    self.name = name
    self.count = count
    self.done = done
  }

  func begin() { for _ in 0..<min(Self.atOnce, count) { next() } }

  private func next() {
    guard begun < count else { return }
    begun += 1
    let stream = UnreadStream { [self] in
      opened += 1
      goOn()
    }
    link.open([name], stream) { [self] _ in
      refused += 1
      goOn()
    }
  }

  private func goOn() {
    if opened + refused == count {
      done?("ok \(opened) \(refused)")
      done = nil
    } else if link.isReady {
      next()
    } else {
      done?("ok \(opened) \(count - opened)")
      done = nil
    }
  }
}

private final class UnreadStream: PeerStreamDriver {
  /// Where frames are expected, the beginning of one of 15 MiB.
  private static let filling = [0, 0xf0, 0, 0] + [UInt8](repeating: 0, count: 1 << 20)
  private let opened: () -> Void

  init(_ opened: @escaping () -> Void) { self.opened = opened }

  override func receiveOpened() {
    stream?.pauseReading()
    _ = stream?.write(Self.filling[...])
    opened()
  }

  override func receiveWritable() { _ = stream?.write(Self.filling[...]) }
}
