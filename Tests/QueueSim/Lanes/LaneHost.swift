import Base
import CallSim
import Calls
import ChannelMessages

/// Gives a program in one region its streams to the queues of a `LaneCluster`.
final class LaneHost<Program: CallProgram> {
  let program: Program
  let region: String
  let path = LanePath()
  /// It speaks revision 1, and so closes the lanes.
  let isOld: Bool
  private let cluster: LaneCluster
  private var streams: [(id: CallProgram.StreamID, name: QueueName, link: LaneLink?)] = []

  init(_ program: Program, in region: String, isOld: Bool = false, of cluster: LaneCluster) {
    self.program = program
    self.region = region
    self.isOld = isOld
    self.cluster = cluster
  }

  func breakStreams() { for stream in streams { stream.link?.isGivenUp = true } }

  func advance() {
    if cluster.ticks { program.receiveTick(at: cluster.time) }
    for index in streams.indices { receive(at: index) }
    for effect in program.flush(at: cluster.time) { run(effect) }
  }

  private func receive(at index: Int) {
    let (id, name, link) = streams[index]
    if let responses = link?.takeResponses(at: cluster.time) {
      for response in responses { program.receive(response, on: id, at: cluster.time) }
    } else if streams[index].link.take() != nil {
      program.receiveClosed(id, at: cluster.time)
    } else if cluster.ticks {
      let tenant = (program as? CallerProgram)?.tenant ?? name.tenant
      streams[index].link = cluster.connect(
        to: name, from: region, as: tenant, path: path, namesLane: !isOld)
      program.receiveOpened(id, at: cluster.time)
    }
  }

  private func run(_ effect: CallDispatcher.Effect) {
    switch effect {
    case .open(let id, let name): streams.append((id, name, nil))
    case .close(let id):
      streams.first { $0.id == id }?.link?.isGivenUp = true
      streams.removeAll { $0.id == id }
    case .send(let id, let requests):
      for var request in requests {
        if isOld, request.kind == .open { request.revision = 1 }
        streams.first { $0.id == id }?.link?.send(request, at: cluster.time)
      }
    case .probed, .probeTimedOut: break
    }
  }
}

extension LaneHost<CallerProgram> {
  /// Makes a call without further options.
  @discardableResult
  func call(taking milliseconds: Int, isKeyed: Bool = false) -> SimCall {
    start(cluster.ledger.makeCall(CallChoices(isKeyed: isKeyed), at: cluster.time), milliseconds)
  }

  func callWithOptions(taking milliseconds: Int) {
    let choices = CallChoices(drawnFrom: cluster.ledger.mix, share: program.share)
    _ = start(cluster.ledger.makeCall(choices, isErratic: true, at: cluster.time), milliseconds)
  }

  private func start(_ call: SimCall, _ milliseconds: Int) -> SimCall {
    call.work = .milliseconds(Int64(milliseconds))
    program.start(call, at: cluster.time)
    return call
  }
}
