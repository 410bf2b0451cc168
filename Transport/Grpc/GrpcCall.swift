public import Base
public import Http
public import Loop

/// Serves one call. All methods are called on the call's loop.
public protocol GrpcHandler: AnyObject {
  /// A whole message without its prefix; the bytes are borrowed.
  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall)
  /// Bytes have arrived, and the call has at least 32 KiB of `bufferedBytes`.
  func receiveBuffered(on call: GrpcCall)
  /// The client will send nothing more.
  func receiveHalfClose(on call: GrpcCall)
  /// Exactly once, for whatever reason: finished, reset, deadline, connection lost.
  func receiveClosed(on call: GrpcCall)
  /// Bytes of queued frames that left for the socket since the last call; at most once per flush.
  func receiveDrained(_ bytes: Int, on call: GrpcCall)
  /// A message was over the limit of the method. Ends the call with the fault.
  func receiveTooLarge(_ fault: Fault, on call: GrpcCall)
  /// True while the client waits for an answer that will come: a server that makes way for its successor gives it time.
  var owesAnswer: Bool { get }
  /// This handler takes over from the one that served the call while the server held calls back; `call.userData` is as the
  /// earlier one left it, and so is reading, paused or not.
  func receiveHandover(on call: GrpcCall)
  /// True for a stream that goes on through a drain that spares such calls, until a second drain ends it.
  var isLasting: Bool { get }
}

extension GrpcHandler {
  public var owesAnswer: Bool { false }
  public var isLasting: Bool { false }
  public func receiveBuffered(on call: GrpcCall) {}
  public func receiveDrained(_ bytes: Int, on call: GrpcCall) {}
  public func receiveTooLarge(_ fault: Fault, on call: GrpcCall) { call.finish(fault) }
  public func receiveHandover(on call: GrpcCall) {}
}

/// One call on the server. Belongs to its loop; keeps itself alive until it is closed.
public final class GrpcCall: GrpcStream, @unchecked Sendable {
  private let shard: GrpcShard
  private var routes: GrpcRoutes { shard.routes }
  /// The call's place among those that are held back; 0: it is not held.
  private var place: UInt64 = 0
  private var handler: (any GrpcHandler)?
  private var fields = HeaderFields()
  private var timer = TimerID.none
  private var opening = false
  private var initialMetadata: [(String, String)] = []
  /// The status went out or waits behind the queue.
  public private(set) var isFinished = false
  /// `/package.Service/Method`.
  public private(set) var path = ""
  /// On the loop's monotonic clock.
  public private(set) var deadline: Instant?
  /// Why the call closed, for logs.
  public private(set) var closeReason = ""

  init(_ shard: GrpcShard) { self.shard = shard }

  public var loop: EventLoop { session.loop }
  public var peer: PeerAddress { session.peer }
  /// The stream socket under the call; nil over QUIC.
  public var connection: Connection? { session.connection }
  /// The node that calls, proved by its certificate; nil without mutual TLS of a cluster.
  public var peerNode: NodeIdentity? { connection?.peerNode }
  /// The first value of a request field; `name` in lower case. `-bin` values are base64 as on the wire.
  public func metadata(_ name: String) -> String? { fields[name] }
  public var metadata: HeaderFields { fields }

  /// Adds to the response headers. Only inside the factory.
  public func addInitialMetadata(_ name: String, _ value: String) {
    invariant(opening, "response headers have left")
    initialMetadata.append((name, value))
  }

  // MARK: opening

  public override func receiveHeaders(_ fields: HeaderFields) {
    TransportCounts.shared.calls.increment()
    self.fields = fields
    if headersTooLarge {
      finish(
        Fault(
          .tooLarge,
          "the request headers are over \(Limits.headerListBytes) bytes or \(Limits.headerFields) fields"
        ))
      return
    }
    if unsafe fields.withValue(of: ":method", { unsafe equals($0, "POST") }) != true {
      refuseHttp("405", ("allow", "POST"))
      return
    }
    if unsafe fields.withValue(of: "content-type", isGrpcType) != true {
      refuseHttp("415", ("accept", "application/grpc"))
      return
    }
    let found = unsafe fields.withValue(of: ":path") { unsafe shard.route($0) }
    path = found?.path ?? ""
    guard let route = found?.route else {
      finish(.unimplemented, "this server has no method \(path)")
      return
    }
    messageLimit = route.limits.messageBytes
    if unsafe fields.withValue(of: "grpc-encoding", { unsafe equals($0, "identity") }) == false {
      finish(
        .unimplemented, "only identity encoding is supported",
        metadata: [("grpc-accept-encoding", "identity")])
      return
    }
    guard takeDeadline() else { return }
    guard shard.isHolding else { return open(route.make) }
    place = shard.hold(self)
    if let early = routes.early[path] { open(early) } else { awaitsHandler = true }
  }

  /// The server holds calls back no longer.
  func receiveTurn() {
    place = 0
    guard isOpen, !isFinished, let route = routes.table[path] else { return }
    if handler == nil {
      open(route.make)
      awaitsHandler = false
      return
    }
    let made = route.make(self)
    if !isOpen {
      made?.receiveClosed(on: self)
      return
    }
    handler = made
    if isFinished { return }
    if let made {
      made.receiveHandover(on: self)
    } else {
      finish(.unimplemented, "\(path) is not served")
    }
  }

  private func takeDeadline() -> Bool {
    guard let timeout = unsafe fields.withValue(of: "grpc-timeout", { unsafe GrpcText.timeout($0) })
    else {
      return true
    }
    guard let timeout else {
      finish(.internal, "grpc-timeout is malformed")
      return false
    }
    deadline = loop.now.monotonic + timeout
    timer = loop.schedule(after: timeout) { [unowned self] in receiveDeadline() }
    return true
  }

  private func open(_ make: GrpcServer.Maker) {
    opening = true
    let made = make(self)
    opening = false
    if !isOpen {
      // Closed from inside the factory.
      made?.receiveClosed(on: self)
      return
    }
    handler = made
    if isFinished { return }
    if made == nil {
      finish(.unimplemented, "\(path) is not served")
      return
    }
    sendHeaders()
  }

  private func sendHeaders() {
    if initialMetadata.isEmpty {
      submitResponse(GrpcCall.standardHeaders, end: false)
    } else {
      submitResponse(HeaderBlock(GrpcCall.standardFields + initialMetadata), end: false)
      initialMetadata = []
    }
  }

  static let standardFields = [(":status", "200"), ("content-type", "application/grpc")]
  private static let standardHeaders = HeaderBlock(standardFields, lasting: true)
  private static let success = HeaderBlock([("grpc-status", "0")], lasting: true)

  /// Answers a request that is no gRPC with an HTTP status (gRPC over HTTP/2, "Responses").
  private func refuseHttp(_ status: String, _ field: (String, String)) {
    isFinished = true
    hearNoMore()
    submitResponse(HeaderBlock([(":status", status), field]), end: true)
  }

  // MARK: ending

  /// Ends the call with a status, after the queued messages. Trailers-only when the response headers have not left. Later calls
  /// do nothing. `discarding` drops queued messages, for a peer that does not read.
  public func finish(
    _ status: GrpcStatus, _ message: String = "", metadata: [(String, String)] = [],
    discarding: Bool = false
  ) {
    guard isOpen, !isFinished else { return }
    isFinished = true
    hearNoMore()
    loop.cancel(timer)
    if discarding { discardQueue() }
    // From inside the factory with frames queued: headers first.
    if opening, queuedBytes > 0 { sendHeaders() }
    let sent = hasSentHeaders
    if sent, status == .ok, message.isEmpty, metadata.isEmpty {
      endOutput(trailers: GrpcCall.success)
      return
    }
    var list = [("grpc-status", "\(status.rawValue)")]
    if !message.isEmpty {
      list.append(("grpc-message", GrpcText.percentEncode(GrpcText.cut(message))))
    }
    list += metadata
    if sent {
      endOutput(trailers: HeaderBlock(list))
    } else {
      submitResponse(HeaderBlock(GrpcCall.standardFields + initialMetadata + list), end: true)
    }
  }

  /// Ends the call with a fault of the catalogue; its code goes along as `posthouse-code`, and in the text where the
  /// status says too little: RESOURCE_EXHAUSTED has many reasons.
  public func finish(_ fault: Fault, discarding: Bool = false) {
    noteTooLarge(fault)
    let code = fault.code.rawValue
    finish(
      fault.code.grpc, fault.code == .tooLarge ? "\(code): \(fault)" : fault.description,
      metadata: fault.trailers, discarding: discarding)
  }

  /// Counts a message that was too large and tells the operator; other faults are not the transport's to tell.
  public func noteTooLarge(_ fault: Fault) {
    guard fault.code == .tooLarge, isOpen, !isFinished else { return }
    TransportCounts.shared.tooLarge.increment()
    let why = "\(fault.code.rawValue): \(fault)" + (path.isEmpty ? "" : " (\(path))")
    shard.onRejected?("message", peer, why, loop.now.monotonic)
  }

  /// Lets the request's fields go. A long stream needs them no more once it is open, and they hold its credential.
  public func forgetMetadata() { fields.removeAll() }

  /// Refuses the call before the response headers leave (trailers-only). Only inside the factory.
  public func refuse(
    _ status: GrpcStatus, _ message: String = "", metadata: [(String, String)] = []
  ) {
    finish(status, message, metadata: metadata)
  }

  var isLasting: Bool { !isFinished && handler?.isLasting == true }
  var owesAnswer: Bool { !isFinished && handler?.owesAnswer == true }

  /// Refuses the call as unprocessed: clients can make it again elsewhere, by themselves (RFC 9113 section 8.7). Only inside
  /// the factory.
  public func refuseUnprocessed() {
    isFinished = true
    hearNoMore()
    loop.cancel(timer)
    reset(.refusedStream)
  }

  /// Resets the stream at once; queued messages are lost.
  public func cancel() { reset(.cancel) }

  private func receiveDeadline() {
    TransportCounts.shared.deadlines.increment()
    closeReason = "deadline exceeded"
    finish(.deadlineExceeded, "the deadline of the call passed", discarding: true)
    tellClosed()
  }

  private func tellClosed() {
    guard let recipient = handler else { return }
    handler = nil
    recipient.receiveClosed(on: self)
  }

  // MARK: events

  override func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    unsafe handler?.receiveMessage(bytes, on: self)
  }

  override func receiveBuffered() { handler?.receiveBuffered(on: self) }

  override func receiveHalfClose() { handler?.receiveHalfClose(on: self) }

  override func receiveBroken(_ status: GrpcStatus, _ message: String) {
    finish(status, message, discarding: true)
  }

  override func receiveTooLarge(_ fault: Fault) {
    if let handler { handler.receiveTooLarge(fault, on: self) } else { finish(fault) }
  }

  public override func receiveDrained(_ bytes: Int) { handler?.receiveDrained(bytes, on: self) }

  public override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    session.loop.cancel(timer)
    hearNoMore()
    if place > 0 { shard.leave(place) }
    if closeReason.isEmpty {
      closeReason =
        isFinished ? "finished" : transportLost ? "connection lost" : "reset (\(error.code))"
    }
    tellClosed()
  }
}

private func equals(_ bytes: UnsafeRawBufferPointer, _ text: StaticString) -> Bool {
  guard bytes.count == text.utf8CodeUnitCount else { return false }
  for i in 0..<bytes.count where unsafe bytes[i] != text.utf8Start[i] { return false }
  return true
}

/// `application/grpc`, `application/grpc+proto`, `application/grpc;...`.
private func isGrpcType(_ bytes: UnsafeRawBufferPointer) -> Bool {
  guard bytes.count >= 16,
    unsafe equals(UnsafeRawBufferPointer(rebasing: bytes[..<16]), "application/grpc")
  else { return false }
  return unsafe bytes.count == 16 || bytes[16] == UInt8(ascii: "+")
    || bytes[16] == UInt8(ascii: ";")
}
