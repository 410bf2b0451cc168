import ChannelMessages
import DataPlane
import NodeCore

/// The mail that waits for a queue's load, or for its turn.
struct QueueInbox {
  private var mails = Fifo<QueueMail>()
  private(set) var bytes: Int = 0

  var isEmpty: Bool { bytes == 0 }

  mutating func append(_ mail: QueueMail) {
    mails.append(mail)
    bytes += Self.cost(of: mail)
  }

  mutating func pop() -> QueueMail? {
    guard let mail = mails.pop() else { return nil }
    bytes -= Self.cost(of: mail)
    if isEmpty { mails = Fifo() }
    return mail
  }

  private static func cost(of mail: QueueMail) -> Int {
    guard case .request(_, let request) = mail else { return Limits.queuePieceCost }
    return Limits.queuePieceCost + (request.piece?.data.count ?? 0) + request.listing.count
  }
}
