import Base
import Codec
import Grpc
import SlimMessages
import TestKit

/// Publishes as a Skytale agent does: without answers. So the channel must have each stream's messages without a gap, and all
/// of them unless the stream has ended.
final class SkytaleAgent {
  private let ledger: ChannelLedger
  private unowned let world: World
  private let clients: NodeClients

  init(_ ledger: ChannelLedger, in world: World) {
    self.ledger = ledger
    self.world = world
    clients = NodeClients(in: world, as: ledger.tenant)
  }

  func run() {
    while !world.isEnding {
      let (stream, last) = publish(at: world.random.pick(world.nodes), resting: world.rest) {
        !world.isEnding
      }
      if stream.staysOpen(for: .seconds(1)) { ledger.expectInArchive(last) }
    }
  }

  /// Keeps one stream at this node busy for a time, also while the other agents are hushed.
  func publish(at node: SimulatedNode, for time: Interval) {
    let end = elapsed + time
    _ = publish(at: node, resting: world.pause) { elapsed < end }
  }

  private func publish(
    at node: SimulatedNode, resting rest: (Int) -> Void, while goesOn: () -> Bool
  )
    -> (GrpcBlockingStream, last: MessageID)
  {
    let stream = clients.client(of: node).bidi(DataPlaneService.openChannel.path)
    var message = MessageID(publisher: UInt64(world.random.within(1...1 << 40)), number: 0)
    ledger.expectNoGap(from: message.publisher)
    repeat {
      rest(400)
      message.number += 1
      stream.send(framed: frame(of: message))
      world.note("agent", "slot \(ledger.slot): \(message) goes to \(node.name)")
    } while stream.staysOpen(for: .milliseconds(0)) && goesOn()
    return (stream, message)
  }

  private func frame(of message: MessageID) -> Bytes {
    let name = ChannelName(ledger.name)!
    return message.payload.withUnsafeBytes {
      SkytaleFrame.make(
        org: name.org, namespace: name.namespace, service: name.service, messageType: 1,
        payloadType: "", payload: $0)!
    }
  }
}

extension GrpcBlockingStream {
  /// Drops the messages that come meanwhile.
  func staysOpen(for time: Interval) -> Bool {
    do {
      while try next(timeout: time) != nil {}
      return false
    } catch {
      return error.status == .deadlineExceeded
    }
  }
}
