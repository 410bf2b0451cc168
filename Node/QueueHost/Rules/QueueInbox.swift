import ChannelMessages
import DataPlane
import NodeCore
import Queue

/// Bounds the mail that one tenant's clients have in all inboxes of a loop. A client's rights are unknown until the load ends, so
/// the sender pays, and not the queue's tenant.
final class InboxLedger {
  /// A sixteenth of the node's memory limit, within these bounds. The lower one has space for a stream's window.
  private static let bounds: ClosedRange<Int> =
    Limits.queueStreamWindow / 2 * 3...Limits.queueLoadingBytes

  private let limitBytes: Int
  /// No value is 0.
  private var bytes: [TenantID: Int] = [:]

  init(memoryOfLoop: Int) {
    limitBytes = min(max(memoryOfLoop / 16, Self.bounds.lowerBound), Self.bounds.upperBound)
  }

  func isFull(for sender: TenantID) -> Bool { bytes[sender] ?? 0 >= limitBytes }

  func isHalfFull(for sender: TenantID) -> Bool { bytes[sender] ?? 0 >= limitBytes / 2 }

  fileprivate func add(_ change: Int, for sender: TenantID) {
    let sum: Int = bytes[sender, default: 0] + change
    bytes[sender] = sum == 0 ? nil : sum
  }
}

/// The mail that waits for a queue's load, or for its turn.
struct QueueInbox {
  /// An attachment may bring an engine into memory. That of a guest counts against another tenant's share, so it costs more.
  private static let attachBytes: Int = 4 << 10
  private static let guestAttachBytes: Int = 32 << 10
  /// The cost and the number of the mails that one job takes.
  private static let batchBytes: Int = 64 << 10
  private static let batchCount: Int = 16
  /// The cost from which a backlog of mail would delay the renewals in it.
  private static let longBytes: Int = 2 << 20
  /// A longer inbox is not searched for abandoned visits.
  private static let searchedCount: Int = 64

  private let ledger: InboxLedger
  private var mails = Fifo<(mail: QueueMail, sender: TenantID)>()
  private var waitingBytes: Int = 0

  init(_ ledger: InboxLedger) { self.ledger = ledger }

  var isEmpty: Bool { mails.isEmpty }
  var isLong: Bool { waitingBytes >= Self.longBytes }

  mutating func append(_ mail: QueueMail, from sender: TenantID) {
    if case .attach = mail, (2...Self.searchedCount).contains(mails.count) { dropAbandonedVisits() }
    mails.append((mail, sender))
    let cost: Int = Self.cost(of: mail)
    waitingBytes += cost
    ledger.add(cost, for: sender)
  }

  /// Drops the mail of workers that have come and left unheard, without a result. A worker that waits for a slow load times out
  /// and attaches again, and its attempts would fill the ledger. The last attachment stays, as it pays for the engine.
  private mutating func dropAbandonedVisits() {
    var idle: Set<UInt64> = []
    var abandoned: Set<UInt64> = []
    for (mail, _) in mails {
      switch mail {
      case .attach(let id, _, _, let open) where open.worker != 0: idle.insert(id)
      case .request(let id, let request) where request.kind != .configure && request.kind != .renew:
        idle.remove(id)
      case .detach(let id) where idle.contains(id): abandoned.insert(id)
      default: break
      }
    }
    if abandoned.isEmpty { return }
    for (mail, sender) in exchange(&mails, with: Fifo()) {
      switch mail {
      case .attach(let id, _, _, _) where abandoned.contains(id),
        .request(let id, _) where abandoned.contains(id),
        .detach(let id) where abandoned.contains(id):
        let cost: Int = Self.cost(of: mail)
        waitingBytes -= cost
        ledger.add(-cost, for: sender)
      default: mails.append((mail, sender))
      }
    }
  }

  mutating func nextBatch() -> [QueueMail] {
    var batch: [QueueMail] = []
    var bytes: Int = 0
    while bytes < Self.batchBytes, batch.count < Self.batchCount, let (mail, sender) = mails.pop() {
      let cost: Int = Self.cost(of: mail)
      ledger.add(-cost, for: sender)
      bytes += cost
      batch.append(mail)
    }
    waitingBytes -= bytes
    if isEmpty { mails = Fifo() }
    return batch
  }

  mutating func removeAll() {
    while !isEmpty { _ = nextBatch() }
  }

  private static func cost(of mail: QueueMail) -> Int {
    switch mail {
    case .attach(_, let name, let client, let open):
      (client.tenant == name.tenant ? attachBytes : guestAttachBytes) + open.encodedSize
    case .request(_, let request): Limits.queuePieceCost + request.encodedSize
    default: Limits.queuePieceCost
    }
  }
}
