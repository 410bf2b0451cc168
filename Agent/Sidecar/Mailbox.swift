internal import Base
internal import Codec
internal import Loop
internal import P2P
internal import P2PHost
internal import TaskMessages

/// Envelopes between daemons: `/agentanycast/a2a/1.0`. Each frame on a stream is one `A2AEnvelope`; the side that opens the
/// stream writes, and the other one answers on a stream of its own.
final class Mailbox {
  static let name = "/agentanycast/a2a/1.0"

  private let connector: PeerConnector
  fileprivate var loop: EventLoop { connector.host.loop }
  /// Bytes of frames that are not whole yet, over all streams, and of each peer.
  private var arriving = 0
  private var arrivingFrom: [PeerID: Int] = [:]
  private var leaving: [PeerID: Leaving] = [:]
  var onEnvelope: ((AnycastEnvelope, PeerID) -> Void)?

  /// What waits for a peer, and the streams that carry the rest.
  private struct Leaving {
    var parcels: [[UInt8]] = []
    var bytes = 0
    var streams = 0
  }

  init(_ connector: PeerConnector) {
    self.connector = connector
    connector.host.serve(Self.name) { [unowned self] link in EnvelopeReader(self, link) }
  }

  /// Notes that a peer has brought more of frames that are not whole, or less. False: it is too much.
  fileprivate func note(_ change: Int, from peer: PeerID) -> Bool {
    arriving += change
    let own = (arrivingFrom[peer] ?? 0) + change
    arrivingFrom[peer] = own > 0 ? own : nil
    return arriving <= Limits.anycastArrivingBytes && own <= Limits.anycastPeerArrivingBytes
  }

  /// Sends envelopes in this order on one stream. Dropped without a connection, or with too much before them.
  func send(_ envelopes: [[UInt8]], to peer: PeerID) {
    guard connector.link(to: peer) != nil else { return }
    let parcel = envelopes.flatMap { FrameCutter.frame($0) }
    var queue = leaving[peer] ?? Leaving()
    guard queue.bytes + parcel.count <= Limits.anycastLeavingBytes else { return }
    queue.parcels.append(parcel)
    queue.bytes += parcel.count
    leaving[peer] = queue
    carry(to: peer)
  }

  private func carry(to peer: PeerID) {
    while var queue = leaving[peer], queue.streams < Limits.anycastStreams,
      !queue.parcels.isEmpty
    {
      guard let link = connector.link(to: peer) else {
        queue.parcels = []
        queue.bytes = 0
        leaving[peer] = queue.streams == 0 ? nil : queue
        return
      }
      // Short ones share a stream.
      var load = queue.parcels.removeFirst()
      while let next = queue.parcels.first, load.count + next.count <= Limits.p2pFrameBytes {
        load += queue.parcels.removeFirst()
      }
      queue.bytes -= load.count
      queue.streams += 1
      leaving[peer] = queue
      let writer = EnvelopeWriter(load, loop) { [weak self] in self?.ended(to: peer) }
      link.open([Self.name], writer) { _ in writer.end() }
    }
  }

  private func ended(to peer: PeerID) {
    leaving[peer]?.streams -= 1
    if leaving[peer]?.streams == 0, leaving[peer]?.parcels.isEmpty == true { leaving[peer] = nil }
    // Not at once: a connection that refuses streams would be asked again and again.
    loop.schedule(after: Interval(nanoseconds: 0)) { [weak self] in self?.carry(to: peer) }
  }
}

/// Writes one load, and ends the stream.
private final class EnvelopeWriter: PeerStreamDriver {
  private var rest: ArraySlice<UInt8>
  private let loop: EventLoop
  private var timer = TimerID.none
  private var done: (() -> Void)?

  init(_ load: [UInt8], _ loop: EventLoop, _ done: @escaping () -> Void) {
    rest = load[...]
    self.loop = loop
    self.done = done
  }

  func end() {
    loop.cancel(timer)
    done?()
    done = nil
  }

  override func receiveOpened() { receiveWritable() }

  override func receiveWritable() {
    guard let stream, done != nil else { return }
    loop.cancel(timer)
    rest = rest.dropFirst(stream.write(rest))
    if rest.isEmpty {
      stream.finish()
      return end()
    }
    timer = loop.schedule(after: .seconds(Limits.anycastFrameSeconds)) { [weak self] in
      self?.stream?.reset()
    }
  }

  /// The peer says nothing on this stream; its end changes nothing.
  override func receiveEnd() {}
  override func receiveClosed(_ reason: String) { end() }
}

/// Reads the envelopes of one stream.
private final class EnvelopeReader: PeerStreamDriver {
  private let mailbox: Mailbox
  private let peer: PeerID?
  private var cutter = FrameCutter(limit: Limits.anycastFrameBytes)
  private var bufferedBytes = 0
  private var timer = TimerID.none

  init(_ mailbox: Mailbox, _ link: PeerLink) {
    self.mailbox = mailbox
    peer = link.peer
  }

  override func receiveOpened() { wait() }

  private func wait() {
    mailbox.loop.cancel(timer)
    timer = mailbox.loop.schedule(after: .seconds(Limits.anycastFrameSeconds)) { [weak self] in
      self?.stream?.reset()
    }
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    guard let peer else { return }
    wait()
    cutter.add(bytes)
    do {
      while let frame = try cutter.next() {
        let envelope = try AnycastEnvelope(decoding: frame)
        SidecarMetrics.shared.countReceived(envelope)
        mailbox.onEnvelope?(envelope, peer)
      }
    } catch {
      stream?.reset()
      return
    }
    let change = cutter.bufferedBytes - bufferedBytes
    bufferedBytes = cutter.bufferedBytes
    if !mailbox.note(change, from: peer) { stream?.reset() }
  }

  override func receiveClosed(_ reason: String) {
    if let peer { _ = mailbox.note(-bufferedBytes, from: peer) }
    bufferedBytes = 0
    mailbox.loop.cancel(timer)
  }
}
