import Base
import ChannelMessages
import Queue

/// Hosts an engine on a log that commits and reads at once.
final class InstantHost {
  let engine: QueueEngine
  let log: SimLog
  /// To any client.
  var responses: [QueueResponse] = []
  /// Gets each entry before its commit.
  var audit: ([UInt8]) -> Void = { _ in }
  private(set) var failure: Fault?

  /// Begins the load.
  init(
    _ log: SimLog, of name: QueueName, sizes: PagingSizes = PagingSizes(), usesCheckpoint: Bool,
    rights: KnownRights = KnownRights(), fault: QueueFault? = nil, at now: Now
  ) {
    self.log = log
    engine = QueueEngine(
      name, firstLease: log.last << 20, sizes: sizes, rights: rights, at: now, fault: fault)
    engine.load(log.sequences, usesCheckpoint: usesCheckpoint, at: now)
  }

  /// Returns false if the load has neither ended nor failed after so many turns.
  func load(within turns: Int, at now: Now) -> Bool {
    for _ in 0..<turns {
      runEffects(at: now)
      if engine.isLoaded || failure != nil { return true }
      engine.work(at: now)
    }
    return false
  }

  /// Returns false if the engine still has work after so many turns.
  func flush(within turns: Int, at now: Now) -> Bool {
    for _ in 0..<turns {
      if failure != nil { return true }
      if engine.hasWork { engine.work(at: now) }
      engine.advance(at: now)
      if engine.effects.isEmpty, !engine.hasWork { return true }
      runEffects(at: now)
    }
    return false
  }

  private func runEffects(at now: Now) {
    for effect in exchange(&engine.effects, with: []) {
      switch effect {
      case .append(let entry):
        let bytes: [UInt8] = entry.bytes
        audit(bytes)
        engine.receiveCommit(sequence: log.append(bytes))
      case .read(let read): engine.receiveRead(read, log.answer(read, atMost: 256), at: now)
      case .send(let response, _), .sendSoon(let response, _): responses.append(response)
      case .trim(let floor): log.trim(before: floor)
      case .failed(let fault): return failure = fault
      case .close, .found, .changed, .erased, .report: break
      }
    }
  }
}
