internal import Calls
internal import ChannelMessages

/// A worker's stream to one lane. On the agent's loop.
final class WorkerLane: QueueEnd {
  let leases: QueueLeases
  let stream: QueueStream
  private weak var worker: SkillWorker?

  init(_ leases: QueueLeases, of worker: SkillWorker, _ links: ClusterLinks) {
    self.leases = leases
    self.worker = worker
    stream = QueueStream(links)
    stream.end = self
    stream.connect()
  }

  func receiveOpened() { worker?.receiveOpened(leases.queue) }
  func receive(_ response: QueueResponse) { worker?.receive(response, for: leases) }

  func receiveClosed(_ error: AgentError, isFinal: Bool) {
    worker?.receiveClosed(leases.queue, error, isFinal: isFinal)
  }

  func tick() { stream.tick() }
  func flush() { stream.send(exchange(&leases.queue.engine.channel.outbox, with: [])) }
}
