import Base
import ChannelMessages
import Codec
import Grpc
import Loop
import TestKit
import machine

/// One agent's or operator's connections to the nodes.
final class NodeClients {
  private unowned let world: World
  private var clients: [String: GrpcBlockingClient] = [:]
  private let endpoint: (SimulatedNode) -> Endpoint
  private var signIn: SignIn?

  /// By default, an operator's connections to the admin sockets.
  init(
    in world: World,
    at endpoint: @escaping (SimulatedNode) -> Endpoint = { .unix(path: $0.adminSocket) }
  ) {
    self.world = world
    self.endpoint = endpoint
  }

  /// An agent's connections, with its tenant's token if the tenant has signed in.
  convenience init(
    in world: World, as tenant: String,
    at endpoint: @escaping (SimulatedNode) -> Endpoint = \.agentEndpoint
  ) {
    self.init(in: world, at: endpoint)
    signIn = world.signIns[tenant]
  }

  func client(of node: SimulatedNode) -> GrpcBlockingClient {
    let token = signIn?.token(for: node)
    let place = "\(node.number) \(token ?? "")"
    if let known = clients[place] { return known }
    let metadata = token.map { [("authorization", "Bearer \($0)")] } ?? []
    guard let made = try? GrpcBlockingClient(endpoint(node), metadata: metadata) else {
      world.fail("no client")
    }
    clients[place] = made
    return made
  }

  func any() -> GrpcBlockingClient { client(of: world.random.pick(world.nodes)) }
}

/// Publishes to one channel, a few messages at a time, through any node that answers. With a producer id it repeats the
/// messages that have no acknowledgement; without one it never does.
final class Publisher {
  private let ledger: ChannelLedger
  private unowned let world: World
  private let clients: NodeClients
  private var identity: UInt64
  private let hasProducerID: Bool
  private var lastNumber: UInt64 = 0
  private var open: [MessageID] = []
  /// The most milliseconds between two messages that go out before the first has its answer.
  private var longestGap = 0
  /// Each message has so many further bytes.
  var padding = 0

  init(_ ledger: ChannelLedger, hasProducerID: Bool = true, in world: World) {
    self.ledger = ledger
    self.hasProducerID = hasProducerID
    self.world = world
    clients = NodeClients(in: world, as: ledger.tenant)
    identity = UInt64(world.random.within(1...1 << 40))
  }

  func run() {
    var endingSince: Instant?
    while !world.isEnding || !open.isEmpty {
      let client = clients.any()
      let stream = client.bidi(ChannelService.publish.path)
      // Some agents outwait every limit of a node.
      let timeout = Interval.seconds(world.random.pick([1, 3, 25]))
      longestGap = world.random.pick([0, 0, 300])
      repeat {
        if open.isEmpty { world.rest(upTo: 800) }
        if open.isEmpty { open = (0...world.random.below(3)).map { _ in nextMessage() } }
      } while exchange(on: stream, timeout) && !world.isEnding
      client.close()
      // Without a producer id the order holds within one stream only.
      if !hasProducerID {
        open = []
        identity += 1
      }
      sleep(.milliseconds(Int64(world.random.within(1...200))))
      if world.isEnding, endingSince == nil { endingSince = elapsed }
      if let endingSince, elapsed > endingSince + .seconds(60) {
        ledger.fail("a cluster at rest does not take \(open)")
      }
    }
  }

  /// Publishes one message through a node. False: it has no acknowledgement in time.
  func publishOnce(at node: SimulatedNode, within limit: Interval) -> Bool {
    open = [nextMessage()]
    return exchange(on: clients.client(of: node).bidi(ChannelService.publish.path), limit)
      && open.isEmpty
  }

  /// Publishes through a node until a message is acknowledged.
  func insist(at node: SimulatedNode, within limit: Interval = .seconds(60)) {
    world.expect("\(node.name) acknowledges in slot \(ledger.slot)", within: limit) {
      publishOnce(at: node, within: .seconds(3))
    }
  }

  private func nextMessage() -> MessageID {
    lastNumber += 1
    return MessageID(publisher: identity, number: lastNumber)
  }

  /// Sends the open messages and takes their answers. False: the stream is of no more use.
  private func exchange(on stream: GrpcBlockingStream, _ timeout: Interval) -> Bool {
    for message in open {
      if longestGap > 0, message != open.first { world.pause(upTo: longestGap) }
      stream.send(
        PublishRequest(
          channel: ledger.name, payload: message.payload + repeatElement(7, count: padding),
          producerID: hasProducerID ? identity : 0,
          producerSequence: hasProducerID ? message.number : 0))
    }
    var isRefused = false
    let began = elapsed
    let spikesBefore = machine_spike_time()
    defer {
      if elapsed - began > world.longestAnswer {
        world.longestAnswer = elapsed - began
        world.spikesInLongestAnswer = Interval(nanoseconds: machine_spike_time() - spikesBefore)
        world.note("agent", "slot \(ledger.slot): the longest wait so far, \(world.longestAnswer)")
      }
    }
    for message in open {
      guard let answer = answer(on: stream, timeout) else { return false }
      if let refusal = answer.refusal {
        world.note("agent", "slot \(ledger.slot): \(message) is refused: \(refusal.message)")
        isRefused = true
        if hasProducerID, refusal.retriable { continue }
        guard refusal.retriable else {
          ledger.fail("\(message) is refused for good: \(refusal.message)")
        }
        ledger.recordRefusal(of: message)
      } else {
        ledger.record(message, at: answer.sequence)
        world.outcome.acknowledged += 1
      }
      open.removeAll { $0 == message }
    }
    return !isRefused
  }

  /// Waits for an answer; at the end of the run no longer than a cluster at rest needs.
  private func answer(on stream: GrpcBlockingStream, _ timeout: Interval) -> PublishResponse? {
    let end = elapsed + timeout
    repeat {
      do {
        return try stream.next(PublishResponse.self, timeout: min(end - elapsed, .seconds(2)))
      } catch {
        if error.status != .deadlineExceeded { return nil }
      }
    } while elapsed < end && !world.isEnding
    return nil
  }
}

/// Follows one channel, and goes on at any node when its stream ends.
final class Reader {
  private let ledger: ChannelLedger
  private unowned let world: World
  private var due: UInt64 = 1

  init(_ ledger: ChannelLedger, in world: World) {
    self.ledger = ledger
    self.world = world
  }

  func run() {
    let clients = NodeClients(in: world, as: ledger.tenant)
    while true {
      let request = ReadRequest(channel: ledger.name, fromSequence: due, follow: true)
      let node = world.random.pick(world.nodes)
      follow(
        clients.client(of: node).serverStream(ChannelService.read.path, request.encoded()), at: node
      )
      sleep(.milliseconds(Int64(world.random.within(1...200))))
    }
  }

  /// Never gives up a silent stream, unless its machine lost power: a node must deliver, or end the stream.
  private func follow(_ stream: GrpcBlockingStream, at node: SimulatedNode) {
    let powerCuts = node.powerCuts
    while powerCuts == node.powerCuts {
      do {
        guard let response = try stream.next(ReadResponse.self, timeout: .seconds(1)) else {
          return
        }
        ledger.record(response, due: due)
        due = response.sequence + 1
        world.outcome.delivered += 1
      } catch {
        if error.status != .deadlineExceeded { return }
      }
    }
    stream.cancel()
  }

  func checkComplete() {
    if poll(.seconds(20), { due > ledger.archiveEnd }) { return }
    ledger.fail("a reader waits for \(due) of \(ledger.archiveEnd)")
  }
}
