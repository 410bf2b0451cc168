public import Base
public import Http
internal import Loop

/// Bounds of one method.
public struct GrpcLimits: Sendable {
  /// Bytes of one received message; a larger one ends the call with RESOURCE_EXHAUSTED before it is
  /// buffered.
  public var messageBytes: Int
  public init(messageBytes: Int = Limits.messageBytes) { self.messageBytes = messageBytes }
  public static let `default` = GrpcLimits()
}

/// The common part of both ends of a call: messages in, frames out.
open class GrpcStream: HttpStream, @unchecked Sendable {
  private var deframer = Deframer()
  var messageLimit = Limits.messageBytes
  /// The server and the handler each pause reading for themselves, so that neither can end the other's pause.
  final var awaitsHandler = false { didSet { if oldValue { deliverStashed() } } }
  private var isPausedByHandler = false
  private var isPaused: Bool { isPausedByHandler || awaitsHandler }
  private var isDelivering = false
  /// The peer has ended and messages before that wait for `resumeReading`.
  private(set) var endWaits = false
  /// True once messages that still arrive are thrown away.
  var isDeaf = false
  /// For the owner of the call.
  public final var userData: AnyObject?

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) {}
  func receiveBuffered() {}
  func receiveHalfClose() {}
  func receiveBroken(_ status: GrpcStatus, _ message: String) {}
  func receiveTooLarge(_ fault: Fault) {}

  /// Received bytes that wait for the rest of their message, or for `resumeReading`.
  public final var bufferedBytes: Int { deframer.bufferedBytes }

  /// Queues one message that already has its five bytes of prefix: one slot, no copy.
  public final func send(_ frame: Bytes) { enqueue(frame) }

  /// The same for a message with a hole, and the bytes that this peer gets in it.
  public final func send(_ frame: Bytes, _ filling: HoleFilling) { enqueue(frame, filling) }

  /// Takes no more messages; the peer is slowed once the stream's window is full.
  public final func pauseReading() { isPausedByHandler = true }

  /// Goes on; messages that wait are delivered before this returns unless it is called from within
  /// `receiveMessage`.
  public final func resumeReading() {
    if exchange(&isPausedByHandler, with: false) { deliverStashed() }
  }

  private func deliverStashed() {
    if isPaused || isDelivering || isDeaf { return }
    var none = unsafe UnsafeRawBufferPointer(start: nil, count: 0)
    unsafe deliver(&none)
    if endWaits, !isPaused, !isDeaf {
      endWaits = false
      receiveHalfClose()
    }
  }

  public final override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    if isDeaf {
      consumeSoon(unconsumed)
      return
    }
    var input = unsafe bytes
    if isPaused || isDelivering {
      unsafe deframer.stash(input)
    } else {
      unsafe deliver(&input)
    }
    if deframer.bufferedBytes >= 32 << 10 { receiveBuffered() }
  }

  private func deliver(_ input: inout UnsafeRawBufferPointer) {
    isDelivering = true
    defer { isDelivering = false }
    while !isPaused, !isDeaf {
      switch unsafe deframer.next(&input, limit: messageLimit) {
      case .message(let message):
        unsafe receiveMessage(message)
        continue
      case .needsMore:
        // A message larger than the window could never arrive if its parts were held back.
        consumeSoon(unconsumed)
        return
      case .tooLarge(let length):
        hearNoMore()
        receiveTooLarge(.largeMessage(length, limit: messageLimit))
      case .compressed: fail(.compressed)
      case .malformed: fail(.malformed)
      }
    }
    if isDeaf {
      deframer.removeAll()
      consumeSoon(unconsumed)
      return
    }
    // Paused: the rest is kept and not given back to the window.
    unsafe deframer.stash(input)
    consumeSoon(unconsumed &- deframer.bufferedBytes)
  }

  private func fail(_ ending: CallEnding) {
    hearNoMore()
    receiveBroken(ending.status, ending.message)
  }

  final func hearNoMore() {
    isDeaf = true
    if !isDelivering { deframer.removeAll() }
  }

  public final override func receiveEnd() {
    if isDeaf { return }
    if isPaused || isDelivering, deframer.bufferedBytes > 0 || isPaused {
      endWaits = true
      return
    }
    if deframer.bufferedBytes > 0 {
      fail(.cutOff)
      return
    }
    receiveHalfClose()
  }
}
