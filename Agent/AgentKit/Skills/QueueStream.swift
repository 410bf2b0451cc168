internal import Base
internal import ChannelMessages
internal import Codec
internal import Grpc
internal import Http
internal import Loop

/// A caller or a worker, as its stream and its hub see it. On the agent's loop.
protocol QueueEnd: AnyObject {
  func receiveOpened()
  func receive(_ response: QueueResponse)
  /// `isFinal`: the relay has refused the stream, and another try would not help.
  func receiveClosed(_ error: AgentError, isFinal: Bool)
  func tick()
  /// Sends what has gathered, and reports events.
  func flush()
}

/// Keeps one `QueueService/Attach` stream open: opens it again after a failure or a silence.
/// SAFETY: touched on the agent's loop only.
final class QueueStream: GrpcClientHandler, @unchecked Sendable {
  private static let pauses: ClosedRange<Int64> = 20...1_000
  private static let finalCodes: Set<String> = [
    "forbidden", "bad_request", "too_large", "unimplemented", "quota_exceeded", "damaged",
  ]
  private static let proxyRemedy =
    "a proxy must pass HTTP/2 to the node's edge listener, which `posthouse path URL` tests"

  private let links: ClusterLinks
  private let cluster: String?
  /// The link leads to the agent's own cluster until `cluster` is known to be a peer.
  private(set) var link: RelayLink
  weak var end: (any QueueEnd)?
  /// Why the last stream has ended; nil once the relay answers.
  private(set) var lastError: AgentError?
  private var call: GrpcClientCall?
  /// The node of a stream that waits for its OPEN, which decides the connection.
  private var unopened: RelaySelection?
  /// The token of the last stream.
  private var token: String?
  private var judge: @Sendable (Bool) -> Void = { _ in }
  /// The queue's owner has answered on the present stream.
  private var isAnswered = false
  /// The stream was opened for a lane.
  private var isLane = false
  /// The agent's own node has sent NEAREST on the present stream, so the stream's failure is no loss of the relay.
  private var hasReachedNode = false
  /// The last message was a heartbeat of the agent's own node: that node is well, and the queue's owner has not answered.
  private var isOwnerDown = false
  /// The time at which the owner's absence is logged; nil: the owner answers.
  private var warnsAt: Instant?
  private var isClosed = false
  /// The address of the last attempt, and those with an `AddressMistake`.
  private var address = ""
  private var mistaken: Set<String> = []
  /// The addresses at which a node's HTTP API has answered.
  private var httpPorts: Set<String> = []
  private var pause = QueueStream.pauses.lowerBound
  /// Since when a request has waited without a sign of life, and for how long it may. That doubles with each silence, as the
  /// cause may be a slow network.
  private var silentSince: Instant?
  private var timeout = AgentLimits.silence
  private var now: Instant { link.loop.events.now.monotonic }

  init(_ links: ClusterLinks, at cluster: String? = nil) {
    self.links = links
    self.cluster = cluster
    link = links.home
  }

  func connect() {
    if isClosed { return }
    Task { [self] in
      do throws(AgentError) {
        let found = try await links.link(to: cluster)
        found.loop.post { [self] in link = found }
        found.monitor.receiveAttempt()
        let token = try await found.credential()
        found.loop.post { [self] in open(bearing: token) }
      } catch {
        let isFinal =
          error.kind == .auth || error.isMisconfigured
          || cluster != nil && ["not_found", "quota_exceeded"].contains(error.code)
        links.home.loop.post { [self] in fail(error, isFinal: isFinal) }
      }
    }
  }

  private func open(bearing token: String?) {
    if isClosed { return }
    let selection = link.select()
    address = link.address
    judge = selection.judge
    isAnswered = false
    isOwnerDown = false
    silentSince = now
    self.token = token
    unopened = selection
    end?.receiveOpened()
  }

  func send(_ requests: [QueueRequest]) {
    if let open = requests.first, let selection = unopened.take(), !isClosed {
      isLane = QueueName(queueOrLane: open.queue)?.lane != nil
      call = selection.client(isLane ? .lanes : .shared)
        .call(QueueService.attach.path, metadata: RelayLink.metadata(bearing: token), self)
    }
    for request in requests {
      call?.send(request.framed())
      if request.kind == .renew, silentSince == nil { silentSince = now }
    }
  }

  func tick() {
    guard let since = silentSince, now - since > timeout, let silent = call.take() else { return }
    timeout = min(Interval(nanoseconds: 2 * timeout.nanoseconds), .minutes(2))
    judge(false)
    silent.cancel()
    var text = "the relay does not answer"
    // A proxy that speaks HTTP/1 to the node waits for the end of the request, which a stream does not have.
    if !link.monitor.hasConnected, link.apiAddresses.contains(address) {
      text += " gRPC at \(address) (\(Self.proxyRemedy))"
      if lastError == nil { link.monitor.warn(text) }
    }
    fail(AgentError(.transport, "unavailable", text), isFinal: false)
  }

  /// Replaces the open stream, without `receiveClosed`. Returns false if none is open.
  func reopen() -> Bool {
    guard let replaced = call.take() else { return false }
    replaced.cancel()
    silentSince = nil
    hasReachedNode = false
    connect()
    return true
  }

  func close() {
    isClosed = true
    call.take()?.cancel()
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    guard call === self.call, let response = try? unsafe QueueResponse(decoding: bytes) else {
      return
    }
    if response.kind == .unspecified { return receiveHeartbeat() }
    if response.kind == .nearest { return receiveNearest(response) }
    isOwnerDown = false
    warnsAt = nil
    lastError = nil
    if response.kind == .renewed, let since = silentSince, now - since < .seconds(1), isAnswered {
      timeout = AgentLimits.silence
    }
    silentSince = nil
    if !exchange(&isAnswered, with: true) {
      pause = Self.pauses.lowerBound
      judge(true)
      link.monitor.receiveConnected(to: link.address)
    }
    end?.receive(response)
  }

  /// NEAREST comes from the agent's own node, and says nothing of the queue's owner.
  private func receiveNearest(_ response: QueueResponse) {
    hasReachedNode = true
    link.monitor.receiveConnected(to: address)
    end?.receive(response)
  }

  private func receiveHeartbeat() {
    isOwnerDown = true
    judge(true)
    link.monitor.receiveConnected(to: address)
    // A heartbeat also follows requests that have no answer.
    guard silentSince.take() != nil else { return }
    let queue = isLane ? "a lane of the skill" : "the skill's queue"
    let text = "\(address) is up, but the node that has \(queue) does not answer"
    lastError = AgentError(.transport, "unavailable", text)
    let due = warnsAt ?? now + .seconds(3)
    warnsAt = now < due ? due : .distantFuture
    if now >= due { link.monitor.warn(text) }
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    guard call === self.call else { return }
    self.call = nil
    let code = call.trailers["posthouse-code"]
    var error = CallFeed.error(status, message, of: call)
    if status == .unimplemented {
      error = AgentError(
        .runtime, "unimplemented", "\(address) has no queues: \(message)",
        remedy: "check the address, or upgrade the relay")
      // A relay without queues speaks for its cluster, but a wrong port says nothing of the other addresses.
      if call.reason == .httpPort {
        if link.apiAddresses.contains(address) {
          error.remedy = "check the address; " + Self.proxyRemedy
        }
        httpPorts.insert(address)
        judge(false)
        return fail(error, isFinal: httpPorts.count >= link.namedCount ?? 1)
      }
    } else if error.code == "forbidden" {
      error.remedy = AgentError.skillAccessRemedy
    } else if error.kind == .transport, code != nil, isOwnerDown {
      // The node paces such attempts, and ends the stream when the queue has another owner.
      pause = Self.pauses.lowerBound
      return fail(error, isFinal: false, isOfOwner: true)
    } else if error.kind == .transport, code == nil || !isAnswered {
      judge(false)
    }
    if let mistake = AddressMistake(error), !link.monitor.hasConnected {
      mistaken.insert(address)
      if mistaken.count >= link.namedCount ?? .max {
        return fail(mistake.concluding(error), isFinal: true)
      }
    }
    // A token may have expired: only a second refusal in a row is final.
    fail(
      error,
      isFinal: Self.finalCodes.contains(error.code) || isLane && error.code == "not_found"
        || error.kind == .auth && lastError?.kind == .auth)
  }

  /// Tries again after a pause, also after a final refusal, unless the stream's end closes the stream.
  private func fail(_ error: AgentError, isFinal: Bool, isOfOwner: Bool = false) {
    if isClosed { return }
    let isRepeated = exchange(&lastError, with: error) != nil
    let isBeyondNode = exchange(&hasReachedNode, with: false) && error.kind == .transport
    let concernsRelay = !isOfOwner && !isBeyondNode && !(isLane && isFinal)
    silentSince = nil
    end?.receiveClosed(error, isFinal: isFinal)
    if isClosed { return }
    let wait = Duration.milliseconds(exchange(&pause, with: min(2 * pause, Self.pauses.upperBound)))
    Task { [self, link, token, moves = link.moves] in
      if error.kind == .auth, error.code != "forbidden", let token {
        await link.api.dropToken(token)
      }
      // One failure is the usual end of a stream whose queue moves.
      if isRepeated && concernsRelay || error.kind == .auth { _ = await link.noteFailure(error) }
      await link.rest(wait, begunAt: moves)
      link.loop.post { [self] in connect() }
    }
  }
}
