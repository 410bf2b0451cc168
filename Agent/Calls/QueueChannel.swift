import Base
package import ChannelMessages

/// The flow control of a client's stream to a queue: sends pieces within the window, repeats those that are not stored when the
/// stream is opened again, and gives credit for those that come.
package struct QueueChannel {
  /// The pieces of one request or result that the relay has not stored, oldest first.
  private final class Upload {
    var head: QueueRequest
    var pieces = Fifo<QueuePiece>()
    /// The first so many of `pieces` are sent on this stream.
    var sent = 0
    var count: UInt32 = 0
    /// A handler's last report travels with the last piece, so that a new stream repeats both.
    var lastProgress: [UInt8] = []

    init(head: QueueRequest) { self.head = head }
  }

  /// The requests to send, in order. Empty while there is no stream.
  package var outbox: [QueueRequest] = []
  /// Requests that leave with the next other one.
  private(set) var deferred: [QueueRequest] = []
  package private(set) var isOpen = false
  private var uploads: [UInt64: Upload] = [:]
  /// A tag for each piece that is not sent, in the order of sending. May name uploads that have ended.
  private var line = Fifo<UInt64>()
  private var unstoredBytes = 0
  /// `flushEarly` has sent large pieces since the last regular flush.
  private var hasFlushedEarly = false
  private var owedBytes = 0

  /// So many bytes are on their way that a slow network would delay the next request by seconds.
  var isBusy: Bool { unstoredBytes > Limits.queuePieceBytes / 8 }

  /// `tags`: all uploads, in the order in which they are repeated.
  mutating func open(with request: QueueRequest, tags: [UInt64]) {
    isOpen = true
    outbox = [request]
    line = Fifo()
    unstoredBytes = 0
    owedBytes = 0
    for tag in tags {
      uploads[tag]?.sent = 0
      for _ in 0..<(uploads[tag]?.pieces.count ?? 0) { line.append(tag) }
    }
  }

  mutating func close() {
    isOpen = false
    outbox = []
    deferred = []
  }

  mutating func send(_ request: QueueRequest) {
    sendDeferred()
    if isOpen { outbox.append(request) }
  }

  /// Keeps a request that is not worth a packet and a commit of its own until the next one, or until `sendDeferred`.
  mutating func sendLater(_ request: QueueRequest) { if isOpen { deferred.append(request) } }

  mutating func sendDeferred() {
    if !deferred.isEmpty { outbox += exchange(&deferred, with: []) }
  }

  // MARK: pieces that leave

  /// `head`: the request that each piece is sent in.
  mutating func beginUpload(_ head: QueueRequest) { uploads[head.tag] = Upload(head: head) }

  mutating func setOutcome(_ outcome: QueueOutcome, code: String, of tag: UInt64) {
    uploads[tag]?.head.outcome = outcome
    uploads[tag]?.head.reason = code
  }

  /// Has the question that ends an upload keep its call at the worker with this address.
  package mutating func setAddress(_ address: UInt64, of tag: UInt64) {
    uploads[tag]?.head.address = address
  }

  mutating func setLastProgress(_ report: [UInt8], of tag: UInt64) {
    if !report.isEmpty { uploads[tag]?.lastProgress = report }
  }

  mutating func add(_ data: [UInt8], isLast: Bool, role: QueueRole = .unspecified, to tag: UInt64) {
    add(QueuePiece(data: data, last: isLast, role: role), to: tag)
  }

  /// Gives the piece its index.
  mutating func add(_ piece: consuming QueuePiece, to tag: UInt64) {
    guard let upload = uploads[tag] else { return }
    piece.index = upload.count
    upload.pieces.append(piece)
    upload.count += 1
    line.append(tag)
  }

  /// Sends the pieces that the window allows. `finish` completes each request.
  mutating func flush(_ finish: (inout QueueRequest) -> Void = { _ in }) {
    hasFlushedEarly = false
    while isOpen, unstoredBytes < Limits.queueStreamWindow, let tag = line.pop() {
      guard let upload = uploads[tag], upload.sent < upload.pieces.count else { continue }
      var request = upload.head
      request.piece = upload.pieces[upload.sent]
      if request.piece!.last { request.progress = upload.lastProgress }
      upload.sent += 1
      unstoredBytes += request.piece!.cost
      finish(&request)
      send(request)
    }
  }

  /// Sends the waiting pieces ahead of a request that ends their upload. Ending an upload reopens the window, so large
  /// pieces leave this way only once between two regular flushes.
  mutating func flushEarly() {
    if hasFlushedEarly { return }
    flush()
    hasFlushedEarly = isBusy
  }

  /// Forgets the pieces before `count`. Returns how many there were, and whether the last piece was among them.
  mutating func receiveStored(_ count: UInt32, of tag: UInt64) -> (pieces: Int, isLast: Bool) {
    var stored = (pieces: 0, isLast: false)
    guard let upload = uploads[tag] else { return stored }
    while let piece = upload.pieces.first, piece.index < count {
      upload.pieces.pop()
      if upload.sent > 0 {
        upload.sent -= 1
        unstoredBytes -= piece.cost
      }
      stored = (stored.pieces + 1, piece.last)
    }
    return stored
  }

  mutating func endUpload(_ tag: UInt64) {
    _ = receiveStored(.max, of: tag)
    uploads[tag] = nil
  }

  // MARK: pieces that come

  mutating func noteReceived(_ piece: QueuePiece) {
    owedBytes += piece.cost
    guard owedBytes >= Limits.queueStreamWindow / 4 else { return }
    send(QueueRequest(kind: .credit, bytes: UInt64(exchange(&owedBytes, with: 0))))
  }
}

/// A client's place in the pieces that it reads of one call.
struct Download {
  private(set) var next: UInt32 = 0
  /// The costs of the pieces that the program has not taken, and their sum.
  private var untaken = Fifo<Int>()
  private var untakenBytes: Int64 = 0
  private var owedBytes = 0

  var hasUntaken: Bool { !untaken.isEmpty }
  var untakenCount: Int { untaken.count }
  /// The relay has sent far more than its credit. An honest one exceeds it by one piece at most.
  var isOverrun: Bool { untakenBytes > 2 * Int64(Limits.queueCallWindow) }

  mutating func receive(_ piece: QueuePiece) {
    next = piece.index + 1
    untaken.append(piece.cost)
    untakenBytes += Int64(piece.cost)
  }

  mutating func restart(at index: UInt32 = 0) { next = index }

  /// The program has taken a piece. Returns the credit to give, once that is worth a request.
  mutating func take() -> UInt64? {
    let cost = untaken.pop() ?? 0
    untakenBytes -= Int64(cost)
    owedBytes += cost
    return owedBytes >= Limits.queueCallWindow / 4 ? UInt64(exchange(&owedBytes, with: 0)) : nil
  }

  /// Returns the credit for a new stream.
  mutating func reopen() -> UInt64 {
    owedBytes = 0
    return UInt64(clamping: Int64(Limits.queueCallWindow) - untakenBytes)
  }
}

extension QueuePiece {
  var cost: Int { data.count + Limits.queuePieceCost }
}
