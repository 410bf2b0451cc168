import Base
import Calls
import ChannelMessages
import Seeded

/// The host of a real `CallDispatcher`.
final class LaneCaller {
  let region: String
  let path = LanePath()
  private let cluster: LaneCluster
  private var dispatcher: CallDispatcher
  private var streams: [(id: CallDispatcher.StreamID, name: QueueName, link: LaneLink?)] = []

  init(in region: String, of cluster: LaneCluster) {
    self.region = region
    self.cluster = cluster
    dispatcher = CallDispatcher(QueueWorld.name, id: cluster.random.next() | 1, share: 0)
  }

  @discardableResult
  func call(taking milliseconds: Int, isKeyed: Bool = false) -> LaneAudit.Call {
    let call = cluster.audit.makeCall(
      isKeyed: isKeyed, duration: .milliseconds(Int64(milliseconds)))
    dispatcher.begin(
      call.tag, isKeyed ? .global : .local, deadline: cluster.time + .minutes(60), at: cluster.time)
    return call
  }

  func breakStreams() { for stream in streams { stream.link?.isGivenUp = true } }

  func advance() {
    let now = cluster.time
    for index in streams.indices { receive(at: index) }
    if cluster.ticks { dispatcher.receiveTick(at: now) }
    while let offer = dispatcher.nextOffer(at: now) {
      let call = cluster.audit[offer.tag]
      let plan = CallPlan(
        id: call.id, keyID: QueueWorld.key.id, isKeyed: call.isKeyed, deadline: now + .minutes(60))
      dispatcher.submit(offer, plan, at: now)
      dispatcher.add(call.id, isLast: true, to: call.tag)
    }
    for event in dispatcher.takeEvents() { run(event) }
    dispatcher.flush(at: now)
    for effect in exchange(&dispatcher.effects, with: []) { run(effect) }
  }

  private func receive(at index: Int) {
    let (id, name, link) = streams[index]
    if let responses = link?.takeResponses(at: cluster.time) {
      for response in responses { dispatcher.receive(response, on: id, at: cluster.time) }
    } else if streams[index].link.take() != nil {
      dispatcher.receiveClosed(id, at: cluster.time)
    } else if cluster.ticks {
      streams[index].link = cluster.connect(to: name, from: region, path: path)
      dispatcher.receiveOpened(id)
    }
  }

  private func run(_ event: CallerEngine.Event) {
    let audit = cluster.audit
    switch event {
    case .piece(let tag, let piece): audit.noteResult(piece.data, of: audit[tag])
    case .failed(let tag, let code, let reason):
      audit.noteFailure(code, reason, of: audit[tag], wasCutOff: cluster.cut.until > .zero)
    default: break
    }
  }

  private func run(_ effect: CallDispatcher.Effect) {
    switch effect {
    case .open(let id, let name): streams.append((id, name, nil))
    case .close(let id):
      streams.first { $0.id == id }?.link?.isGivenUp = true
      streams.removeAll { $0.id == id }
    case .send(let id, let requests):
      for request in requests {
        streams.first { $0.id == id }?.link?.send(request, at: cluster.time)
      }
    case .probed, .probeTimedOut: break
    }
  }
}
