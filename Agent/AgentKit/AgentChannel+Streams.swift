internal import AgentStore
internal import Base
internal import ChannelMessages
internal import Codec

/// A channel's calls at the relay. A task that was cancelled gives the engine nothing more.
struct ChannelStreams {
  var reader: Task<Void, Never>?
  var publisher: Task<Void, Never>?
  var repairer: Task<Void, Never>?
  /// The publish stream once it is open, and the requests that wait for that.
  var feed: CallFeed?
  var unsent: [Bytes] = []
  /// `RelayLink.moves` when the last read began.
  var moves = 0

  mutating func close() {
    for task in [reader, publisher, repairer] { task?.cancel() }
    self = ChannelStreams(moves: moves)
  }
}

// Carries out the engine's effects.
extension AgentChannel {
  func carryOut(_ effects: [ChannelEffect]) {
    for effect in effects {
      switch effect {
      case .read(let read):
        streams.reader?.cancel()
        streams.reader = Task { await self.read(read) }
      case .publish(let publish):
        AgentStep.pass(.tell("publish"))
        streams.unsent.append(request(publish).framed())
      case .disconnect: streams.close()
      case .repair(let commit): streams.repairer = Task { await self.repair(commit) }
      case .deliverWelcomes: run(.deliveringWelcomes) { await $0.deliverWelcomes() }
      case .refuse(let request, let reason):
        Task { [api = link.api] in try? await api.refuse(request, reason) }
      case .connected: link.monitor.receiveConnected(to: link.address)
      case .warning(let text): link.monitor.warn(text)
      }
    }
    if streams.unsent.isEmpty { return }
    if streams.publisher == nil { streams.publisher = Task { await self.publish() } }
    sendUnsent()
  }

  private func request(_ publish: Publish) -> PublishRequest {
    var request = PublishRequest()
    request.channel = localName
    request.payload = publish.payload
    request.messageType = publish.isCommit ? 11 : 1
    request.welcomes = publish.welcomes
    if publish.durability == .synced { request.durability = .synced }
    request.producerID = engine.producer
    request.producerSequence = publish.number
    return request
  }

  private func sendUnsent() {
    guard let feed = streams.feed else { return }
    feed.send(streams.unsent)
    streams.unsent = []
  }

  private func read(_ read: LogRead) async {
    await link.rest(.nanoseconds(read.delay.nanoseconds), begunAt: streams.moves)
    if Task.isCancelled { return }
    streams.moves = link.moves
    var request = ReadRequest()
    request.channel = localName
    request.fromSequence = read.from
    request.follow = read.follows
    do throws(AgentError) {
      let feed = try await link.read(request)
      defer { feed.cancel() }
      if read.confirmsStart {
        request.follow = false
        let probe = try await link.read(request)
        defer { probe.cancel() }
        while try await probe.next() != nil {}
        if feed.hasMessages, let batch = try await feed.next() { receive(batch) }
        if !Task.isCancelled { step { engine.receiveEnd(probe.logEnd, at: $0) } }
      }
      while let batch = try await feed.next(), !Task.isCancelled { receive(batch) }
      if !Task.isCancelled { step { engine.receiveEnd(feed.logEnd, at: $0) } }
    } catch {
      await fail(error)
    }
  }

  private func receive(_ batch: [[UInt8]]) {
    if Task.isCancelled { return }
    let entries = batch.compactMap { (try? ReadResponse(decoding: $0)).flatMap(LogEntry.init) }
    step { engine.receive(entries, at: $0) }
  }

  private func publish() async {
    do throws(AgentError) {
      let feed = try await link.publish(to: localName)
      defer { feed.cancel() }
      if Task.isCancelled { return }
      streams.feed = feed
      sendUnsent()
      while let batch = try await feed.next(), !Task.isCancelled {
        let answers = batch.compactMap {
          (try? PublishResponse(decoding: $0)).map(PublishAnswer.init)
        }
        if case .failure(let error)? = answers.first?.outcome {
          if error.isRetriable || error.kind == .auth { _ = await link.noteFailure(error) }
          if Task.isCancelled { return }
        } else {
          link.monitor.receivePublished()
        }
        step { engine.receive(answers, at: $0) }
      }
      if !Task.isCancelled { step { _ in engine.receiveFailure(nil) } }
    } catch {
      await fail(error)
    }
  }

  private func fail(_ error: AgentError) async {
    if Task.isCancelled { return }
    let named = error.code == "retention_passed" ? error : await link.noteFailure(error)
    if !Task.isCancelled { step { _ in engine.receiveFailure(named) } }
  }

  private func repair(_ commit: BadCommits.Commit) async {
    var request = RepairEpochRequest()
    request.channel = localName
    request.epoch = commit.epoch
    request.sequence = commit.sequence
    var failure: AgentError?
    do throws(AgentError) {
      let _: RepairEpochResponse = try await link.ask("RepairEpoch", request, about: localName)
    } catch {
      failure = error
    }
    if !Task.isCancelled { step { engine.receiveRepair(failure, at: $0) } }
  }
}
