import ChannelMessages

/// The facts by which a worker decides how long the parts of a result may wait for a bundle. Each STORED has them.
struct JobReaders {
  private(set) var isKeyed = false
  /// The call is keyed, and no caller follows it.
  private(set) var isUnread = false

  init() {}

  init(of call: Call) {
    isKeyed = call.row.keyed
    isUnread = isKeyed && !call.cursors.contains { $0.side == .output }
  }
}

extension QueueEngine {
  /// Has the worker of an unread job send the parts that it holds. Precedes the new reader's cursor.
  func announceReader(of call: Call) {
    guard call.row.state == .leased, call.row.leasePieces > 0, JobReaders(of: call).isUnread,
      let id = scheduler.workers[call.row.worker]?.client
    else { return }
    let response = QueueResponse(
      kind: .stored, tag: call.row.lease, count: call.row.leasePieces, keyed: true)
    emit(.send(response, to: id))
  }
}
