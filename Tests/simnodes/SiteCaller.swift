import Base
import Calls
import ChannelMessages
import Loop
import TestKit

/// Calls the skill from one region with the SDK's engines, and without encryption.
final class SiteCaller: @unchecked Sendable {
  private let link: SiteStream.Link
  private let ledger: CallLedger
  private var dispatcher: CallDispatcher
  private var streams: [CallDispatcher.StreamID: SiteStream] = [:]

  /// On the region's site.
  init(in region: Region, _ ledger: CallLedger, _ world: World) {
    self.ledger = ledger
    link = SiteStream.Link(in: region, of: world)
    dispatcher = CallDispatcher(
      ledger.skill, id: UInt64(world.random.within(1...1 << 60)), share: 1)
    link.loop.post { [self] in link.startTicks(tick) }
  }

  /// From any fiber.
  func begin(_ call: CallLedger.Call) {
    link.loop.post { [self] in
      dispatcher.begin(
        call.number, call.isKeyed ? .global : .local, deadline: deadline, at: link.now)
      flush()
    }
  }

  private var deadline: Instant { link.now + .minutes(10) }

  private func tick() {
    for id in streams.keys.sorted() { streams[id]?.tick() }
    dispatcher.receiveTick(at: link.now)
    flush()
  }

  private func receive(_ event: SiteStream.Event, on id: CallDispatcher.StreamID) {
    switch event {
    case .opened: dispatcher.receiveOpened(id)
    case .response(let response): dispatcher.receive(response, on: id, at: link.now)
    case .closed: dispatcher.receiveClosed(id, at: link.now)
    }
    flush()
  }

  private func flush() {
    while let offer = dispatcher.nextOffer(at: link.now) {
      let call = ledger.recordSubmission(of: offer.tag, to: offer.lane)
      let plan = CallPlan(
        id: call.id, keyID: SiteWorker.key.id, isKeyed: call.isKeyed, deadline: deadline)
      dispatcher.submit(offer, plan, at: link.now)
      dispatcher.add(call.id, isLast: true, to: offer.tag)
    }
    for event in dispatcher.takeEvents() {
      switch event {
      case .piece(let tag, let piece): ledger.recordResult(piece.data, of: tag)
      case .failed(let tag, let code, let reason): ledger.recordFailure(of: tag, code, reason)
      default: break
      }
    }
    dispatcher.flush(at: link.now)
    for effect in exchange(&dispatcher.effects, with: []) {
      switch effect {
      case .open(let id, _): streams[id] = SiteStream(over: link) { self.receive($0, on: id) }
      case .close(let id): streams.removeValue(forKey: id)?.close()
      case .send(let id, let requests): streams[id]?.send(requests)
      default: break
      }
    }
  }
}
