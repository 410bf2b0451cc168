import Base
import CallSim
import Calls
import ChannelMessages
import Seeded

/// Gives a program its stream to the queue of a `QueueWorld`.
final class SimHost {
  let tenant: String
  private(set) var stream: SimStream?
  private let program: any CallProgram
  /// The stream that the program has asked for.
  private var wanted: CallProgram.StreamID?

  init(_ program: any CallProgram, tenant: String = "acme") {
    self.program = program
    self.tenant = tenant
  }

  var needsStream: Bool { wanted != nil && stream == nil }

  func attach(_ stream: SimStream, at now: Instant) {
    guard let wanted else { return }
    self.stream = stream
    program.receiveOpened(wanted, at: now)
  }

  func close() {
    wanted = nil
    stream.take()?.isBroken = true
  }

  func advance(at now: Instant, ticks: Bool, _ random: inout SimRandom) {
    if ticks { program.receiveTick(at: now) }
    if let wanted, let responses = stream?.takeResponses(at: now, &random) {
      for response in responses { program.receive(response, on: wanted, at: now) }
    } else if let wanted, stream.take() != nil {
      program.receiveClosed(wanted, at: now)
    }
    for effect in program.flush(at: now) {
      switch effect {
      case .open(let id, _): wanted = id
      case .close: close()
      case .send(_, let requests): for request in requests { stream?.requests.append(request) }
      case .probed, .probeTimedOut: break
      }
    }
  }
}
