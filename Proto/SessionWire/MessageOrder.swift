package import ChannelMessages
import Codec

/// The way in which a message uses the window.
enum Weight {
  /// The message has no piece, and never waits for the window.
  case control
  /// A call's small first piece, which has an allowance beside the window.
  case small
  case bulk
}

/// The place of a request or a response among the waiting messages of its attachment. A *barrier* holds up all later
/// messages, renewals included, so there are only two. The rules have these reasons:
///
/// - A caller's request follows those of its call and its group, as the queue orders a group by arrival.
/// - A caller's RENEW passes pieces, as it confirms only cancellations. It must not pass a CANCEL, or its fence would let a
///   lane start a call that has moved.
/// - RELEASE, RETRY and REJECT follow their lease's OUTPUT, so that the caller gets the partial result.
/// - A worker's RENEW passes pieces, as it names each lease until the queue has confirmed that lease's end.
/// - To a caller, STORED, ENDED and a question follow the call's DATA, as they refer to the result so far.
/// - CONFIG passes a LEASE, as a queue keeps the keys of its open calls.
/// - ENDED to a worker turns a waiting LEASE into DATA: no handler may start, but the queue needs the piece's credit back.
/// - RENEWED without a count, as version 0.3.0 sends it, waits for each LEASE, or a draining worker would leave too early.
package struct MessageOrder {
  enum Rule {
    /// The message passes all waiting ones.
    case passes
    /// The message stays behind those of its call and of its group.
    case follows
    /// A LEASE, which follows too.
    case grants
    /// A worker's ENDED passes, and voids the LEASE of its call if that still waits.
    case revokes
    /// A CANCEL withdraws its submission. It is a barrier while another submission of the call waits.
    case cancels
    /// A worker's RENEWED without a count says that no LEASE is on its way, so it is a barrier while one waits.
    case awaitsGrants
  }

  private(set) var rule: Rule = .passes
  private(set) var tag: UInt64 = 0
  /// A hash of the id in a caller's request; nil in other messages.
  private var id: UInt64?
  /// The affinity of a grouped SUBMIT.
  package private(set) var group: UInt64?
  private var pieceIndex: UInt32?

  package var call: UInt64 { id ?? tag }
  package var passesAll: Bool { rule == .passes }

  /// All later pieces are bulk, as many small ones make a large payload too.
  func weight(size: Int) -> Weight {
    guard let pieceIndex, rule == .follows || rule == .grants else { return .control }
    return pieceIndex > 0 || size > SessionLimits.smallBytes ? .bulk : .small
  }

  package init(_ request: borrowing QueueRequest) {
    tag = request.tag
    id = unsafe request.id.withUnsafeBytes { unsafe Self.hash($0) }
    group = request.grouped ? request.affinity : nil
    pieceIndex = request.piece?.index
    rule = rule(of: request.kind)
  }

  init(request: UnsafeRawBufferPointer) throws(WireError) {
    var kind: QueueRequestKind = .unspecified
    var affinity: UInt64 = 0
    var isGrouped: Bool = false
    var reader = unsafe WireReader(request)
    while case let field = try reader.nextTag(), field != 0 {
      switch field {
      case 1 << 3: kind = QueueRequestKind(rawValue: try reader.int32())
      case 3 << 3 | 2:
        id = unsafe Self.hash(UnsafeRawBufferPointer(rebasing: request[try reader.delimited()]))
      case 4 << 3 | 1: tag = try reader.fixed64()
      case 5 << 3 | 2: pieceIndex = try Self.readPieceIndex(&reader)
      case 21 << 3 | 1: affinity = try reader.fixed64()
      case 22 << 3: isGrouped = try reader.bool()
      default: try reader.skip(field)
      }
    }
    group = isGrouped ? affinity : nil
    rule = rule(of: kind)
  }

  init(_ response: QueueResponse, toWorker: Bool) {
    tag = response.tag
    pieceIndex = response.piece?.index
    rule = rule(of: response.kind, count: response.count, toWorker: toWorker)
  }

  init(response: UnsafeRawBufferPointer, toWorker: Bool) throws(WireError) {
    var kind: QueueResponseKind = .unspecified
    var count: UInt32 = 0
    var reader = unsafe WireReader(response)
    while case let field = try reader.nextTag(), field != 0 {
      switch field {
      case 1 << 3: kind = QueueResponseKind(rawValue: try reader.int32())
      case 2 << 3 | 1: tag = try reader.fixed64()
      case 3 << 3 | 2: pieceIndex = try Self.readPieceIndex(&reader)
      case 4 << 3: count = try reader.uint32()
      default: try reader.skip(field)
      }
    }
    rule = rule(of: kind, count: count, toWorker: toWorker)
  }

  /// The order of a message that cannot be read. Its receiver refuses it.
  init() {}

  private func rule(of kind: QueueRequestKind) -> Rule {
    switch kind {
    case .submit, .output, .release, .retry, .reject: .follows
    case .cancel: .cancels
    default: id == nil ? .passes : .follows
    }
  }

  private func rule(of kind: QueueResponseKind, count: UInt32, toWorker: Bool) -> Rule {
    switch kind {
    case .lease: .grants
    case .data, .question: .follows
    case .status: pieceIndex == nil ? .passes : .follows
    case .ended: toWorker ? .revokes : .follows
    case .stored: toWorker ? .passes : .follows
    case .renewed: toWorker && count == 0 ? .awaitsGrants : .passes
    default: .passes
    }
  }

  /// Ids are random, and two with one hash only stay in order.
  private static func hash(_ id: UnsafeRawBufferPointer) -> UInt64? {
    guard id.count == 16 else { return nil }
    let high: UInt64 = unsafe id.loadUnaligned(as: UInt64.self)
    let low: UInt64 = unsafe id.loadUnaligned(fromByteOffset: 8, as: UInt64.self)
    return high &* 31 &+ low
  }

  private static func readPieceIndex(_ reader: inout WireReader) throws(WireError) -> UInt32 {
    var index: UInt32 = 0
    try reader.entry { (piece: inout WireReader, field: UInt32) throws(WireError) in
      if field == 1 << 3 { index = try piece.uint32() } else { try piece.skip(field) }
    }
    return index
  }
}
