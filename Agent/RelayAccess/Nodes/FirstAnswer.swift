internal import AgentBase
internal import Base

/// Sends one message on a stream, and reports the first message that comes back, if any, with the call's end.
final class FirstAnswer: RpcReceiver {
  typealias Done = ([UInt8]?, RpcEnd) -> Void

  private let staysOpen: Bool
  private var done: Done?
  private var stream: (any HostStream)?
  private var message: [UInt8]?

  /// `staysOpen`: the request has no end, and the first message of the answer ends the call.
  @discardableResult
  static func ask(
    _ path: String, _ frame: Bytes, metadata: [(String, String)] = [], staysOpen: Bool = false,
    on way: Way, _ done: @escaping Done
  ) -> Cancellation {
    let receiver = FirstAnswer(staysOpen: staysOpen, done)
    let stream = way.connection().open(path, metadata: metadata, receiver)
    receiver.stream = stream
    stream.send(frame)
    if !staysOpen { stream.halfClose() }
    return Cancellation {
      receiver.done = nil
      receiver.stream.take()?.cancel()
    }
  }

  /// The same for a unary call with a timeout; nil: none.
  static func ask(
    _ path: String, _ frame: Bytes, metadata: [(String, String)], on way: Way,
    within timeout: Interval?, of loop: any HostLoop, _ done: @escaping Done
  ) -> Cancellation {
    var timer = Cancellation()
    let call = ask(path, frame, metadata: metadata, on: way) { message, end in
      timer.cancelAndClear()
      done(message, end)
    }
    if let timeout {
      timer = loop.schedule(after: timeout) {
        call.cancel()
        let step = way.connection().pendingStep.map { ": " + $0 } ?? ""
        done(nil, RpcEnd(.deadlineExceeded, "the deadline of the call passed" + step))
      }
    }
    return Cancellation {
      timer.cancelAndClear()
      call.cancel()
    }
  }

  private init(staysOpen: Bool, _ done: @escaping Done) {
    self.staysOpen = staysOpen
    self.done = done
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    if message == nil { message = unsafe [UInt8](bytes) }
    guard staysOpen else { return }
    stream?.cancel()
    receiveEnd(RpcEnd(.ok, ""))
  }

  func receiveEnd(_ end: RpcEnd) {
    stream = nil
    done.take()?(message, end)
  }
}
