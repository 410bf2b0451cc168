import Base
import ChannelMessages

/// A job without encryption. Its id, its request and its result follow from its number.
struct BacklogJob {
  /// Not 0.
  let number: UInt64
  var timeoutMilliseconds: UInt64 = 86_400_000
  var delayMilliseconds: UInt64 = 0
  /// 0: none.
  var group: UInt64 = 0
  var address: UInt64 = 0
  var isControl: Bool = false

  static func number(of id: [UInt8]) -> UInt64 { UInt64(bigEndianBytes: id.prefix(8)) }

  var id: [UInt8] { bigEndianBytes(number) + bigEndianBytes(~number) }
  var input: QueuePiece { QueuePiece(data: bigEndianBytes(number), last: true) }
  var output: QueuePiece { QueuePiece(data: bigEndianBytes(~number), last: true) }

  /// The caller does not wait for the result, so the job can leave memory.
  var submission: [QueueRequest] {
    var submit = request(.submit)
    submit.piece = input
    submit.keyID = Rollout.key.id
    submit.keyed = true
    submit.milliseconds = timeoutMilliseconds
    submit.delayMs = delayMilliseconds
    submit.affinity = group
    submit.address = address
    submit.control = isControl
    submit.grouped = group != 0
    return [submit, request(.leave)]
  }

  var fetch: QueueRequest {
    var follow = request(.follow)
    follow.bytes = 1 << 20
    return follow
  }

  func request(_ kind: QueueRequestKind) -> QueueRequest {
    QueueRequest(kind: kind, id: id, tag: number)
  }
}
