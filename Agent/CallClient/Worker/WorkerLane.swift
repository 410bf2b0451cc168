import AgentBase
import Calls
import ChannelMessages

/// A worker's stream to one lane. On the agent's loop.
final class WorkerLane: QueueEnd {
  let leases: QueueLeases
  let stream: QueueStream
  private let worker: SkillWorker

  init(_ leases: QueueLeases, of worker: SkillWorker, _ stream: QueueStream) {
    self.leases = leases
    self.worker = worker
    self.stream = stream
    stream.open(for: self)
  }

  var hasCalls: Bool { !leases.isEmpty }

  func wake() { worker.wake() }

  func receiveOpened() {
    worker.receiveOpened(leases.queue)
    flush()
  }

  func receive(_ response: QueueResponse) {
    if response.kind == .ended { stream.withdraw(lease: response.tag) }
    worker.receive(response, for: leases)
  }

  func receiveClosed(_ error: AgentError, isFinal: Bool) {
    worker.receiveClosed(leases.queue, error, isFinal: isFinal)
  }

  func tick() { stream.tick() }
  func flush() { stream.send(exchange(&leases.queue.engine.channel.outbox, with: [])) }
}
