import Base
import ChannelMessages

/// Names a *line*: calls that are paged together, because they return to memory for the same reason and in a known order.
struct LineKey: Hashable {
  let kind: QueueLineKind
  private(set) var tenant = ""
  private var agent = AgentName("")
  private var share: UInt64 = 0
  private var user: UInt64 = 0
  /// A group's affinity, or a hash of whatever limits the workers that may take the calls.
  private(set) var track: UInt64 = 0

  /// `isWithGroup`: a waiting call belongs to its group's own line.
  init(of call: Call, isWithGroup: Bool) {
    guard call.row.state == .waiting else {
      kind = call.row.state == .dead ? .dead : call.row.retainsRequest ? .failed : .finished
      return
    }
    tenant = call.row.tenant
    if isWithGroup {
      kind = .group
      track = call.row.affinity
    } else if call.isEarly {
      kind = call.row.starts == 0 || call.row.isAsking ? .delayed : .backingOff
    } else {
      kind = call.lateSince == nil ? .ready : .late
      agent = AgentName(call.row.agent)
      share = call.row.share
      user = call.row.user
      let past = UInt64(call.row.attemptNumber) << 32 | UInt64(call.row.losses) << 1
      let worker: UInt64 =
        call.row.address != 0 ? splitMix(call.row.address) : call.ticket?.track.worker ?? 0
      let needs: UInt64 =
        (call.row.control ? 1 << 31 : 0) | (call.row.hasState ? 1 << 30 : 0)
        | (call.row.needsLastTurns ? 1 << 29 : 0)
      track = worker ^ splitMix(past | needs | min(call.row.parent, 1))
      for release in call.refusedBy { track = splitMix(track ^ release) }
    }
  }

  init(_ message: QueueLine) {
    kind = message.kind
    tenant = message.tenant
    agent = AgentName(message.agent)
    share = message.share
    user = message.user
    track = message.track
  }

  var message: QueueLine {
    QueueLine(kind: kind, tenant: tenant, agent: agent.text, share: share, track: track, user: user)
  }

  var isOfOneUser: Bool { user != 0 }
  var isOfOneCaller: Bool { !isOfOneUser && (share != 0 || !agent.text.isEmpty) }

  /// The line for those of a caller's users that get none of their own.
  var ofCaller: LineKey {
    var key: LineKey = self
    key.user = 0
    return key
  }

  /// The line for the callers that get none of their own.
  var shared: LineKey { LineKey(QueueLine(kind: kind, tenant: tenant, track: track)) }

  var isWaiting: Bool { kind != .finished && kind != .failed && kind != .dead }
  /// Whether the calls start in the line's order. Other lines return to memory by their timers.
  var needsLeader: Bool { kind == .ready || kind == .late || kind == .group }
  var mixesGroups: Bool { isWaiting && kind != .group }

  /// Milliseconds by which a page's timer may be late, so that one read expires many results.
  var timerSlack: Int64 { isWaiting ? 0 : 1_000 }

  /// The calls with the lowest numbers are needed first, and stay in memory.
  func order(of row: QueueCall, arrival: Int64) -> Int64 {
    switch kind {
    case .ready: arrival
    case .group: Int64(clamping: row.place)
    case .delayed, .backingOff: row.notBeforeUnixMs
    default: 0 &- row.untilUnixMs
    }
  }

  func dueUnixMs(of row: QueueCall) -> Int64 {
    isWaiting && !needsLeader ? min(row.notBeforeUnixMs, row.untilUnixMs) : row.untilUnixMs
  }

  /// Whether a call can lead the line. A call that waits for its group cannot, as the calls behind it need not wait.
  func mayBeLed(by call: Call) -> Bool {
    kind == .group || call.ticket != nil || call.dormancy == .forbidden || call.awaitsWorker
  }
}
