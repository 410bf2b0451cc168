internal import Base

// The channel as delivery service of its MLS group: Welcomes and GroupInfo leave only with an accepted commit, and an epoch
// that was used up by a void commit opens again.
extension NodeEngine {
  /// Takes a request that is more than a message. False: the rest of the way is that of a publish.
  mutating func serve(
    _ request: GroupRequest, _ item: Item, _ c: Channel, at now: Now
  ) -> Bool {
    switch request.kind {
    case .bundle(let bundle):
      if settings.faults.contains(.earlyWelcome) { releaseEarly(bundle, c) }
      if item.publication.mls == .commit { return false }
      refuse(
        item, c, Fault(.badRequest, "Welcomes and a GroupInfo come with a commit, and this is none")
      )
    case .repair(let epoch, let sequence):
      repair(item, c, epoch: epoch, sequence: sequence, at: now)
    case .welcome, .groupInfo:
      leave(item, c)
      look(item, c, at: now)
    }
    return true
  }

  // MARK: bundles

  /// Why the bundle of a commit that would win cannot be kept; nil: it can, or there is none.
  func refusal(of p: Publication, _ c: Channel, at now: Now) -> Fault? {
    guard let request = p.request, case .bundle(let bundle) = request.kind else { return nil }
    guard c.ref.archived else {
      return Fault(.unimplemented, "a node without an archive keeps no Welcomes and no GroupInfo")
    }
    if bundle.groupInfo != nil, bundle.infoEpoch != p.epoch &+ 1 {
      return Fault(
        .badRequest,
        "group_info is of epoch \(bundle.infoEpoch); the commit begins epoch \(p.epoch &+ 1)")
    }
    guard bundle.references <= Limits.welcomesPerChannel else {
      return Fault(
        .tooLarge,
        "Welcomes for \(bundle.references) members are over the limit of \(Limits.welcomesPerChannel)"
      )
    }
    return c.shelf.hasFreeSpace(for: bundle, at: now.wall)
      ? nil : Fault(.welcomesFull, "no space for \(bundle.references) more in \(c.ref.name)")
  }

  /// `EngineFaults.earlyWelcome`.
  private mutating func releaseEarly(_ bundle: CommitBundle, _ c: Channel) {
    for item in take(waitersOf: c) {
      guard case .welcome(let reference, _, _)? = item.publication.request?.kind,
        let found = bundle.welcomes.first(where: { $0.references.contains(reference) })
      else {
        wait(item, c)
        continue
      }
      let early = GroupAnswer(
        bytes: found.bytes, sequence: c.last + 1, epoch: 0, generation: c.gate.generation)
      answer(item, c.ref, .found(early))
    }
  }

  /// Puts what a request adds to the write that has its message.
  func putGroup(
    _ request: GroupRequest, _ p: Publication, _ c: Channel, sequence: UInt64, generation: UInt32,
    wall: Instant, into set: inout WriteSet
  ) {
    switch request.kind {
    case .bundle(let bundle):
      let commit = CommitRow(
        generation: generation, epoch: p.epoch, sequence: sequence, digest: p.digest, wall: wall)
      c.shelf.put(bundle, commit, of: c.ref.id, into: &set)
    case .repair(_, let commit):
      guard let void = c.shelf.repairing[commit] else { return }
      c.shelf.put(void, of: c.ref.id, into: &set)
      set.delete(
        .state, key: CommitRow.key(c.ref.id, generation: void.generation, epoch: void.epoch))
    case .welcome, .groupInfo: break
    }
  }

  /// The write that has the request's message is confirmed: what came with it counts from here on.
  mutating func confirmGroup(_ item: Item, _ c: Channel, wall: Instant, at now: Now) {
    guard let request = item.publication.request,
      case .append(let sequence, let generation) = item.role
    else { return }
    let p = item.publication
    switch request.kind {
    case .bundle(let bundle):
      c.shelf.add(
        bundle,
        CommitRow(
          generation: generation, epoch: p.epoch, sequence: sequence, digest: p.digest, wall: wall))
      if !bundle.welcomes.isEmpty { lookAgain(c, at: now) }
    case .repair(_, let commit):
      guard let void = c.shelf.repairing[commit] else { return }
      c.gate.reopen(void.place)
      c.shelf.add(void)
      hide(commit, c)
      effects.append(.note(.epochReopened(c.ref, epoch: void.epoch, commit: commit)))
    case .welcome, .groupInfo: break
    }
  }

  // MARK: repair

  private mutating func repair(
    _ item: Item, _ c: Channel, epoch: UInt64, sequence: UInt64, at now: Now
  ) {
    if item.author.tenant != c.ref.tenant {
      let fault = Fault(.forbidden, "only the tenant that owns the channel repairs an epoch")
      return refuse(item, c, fault)
    }
    // The second of two requests, or a retry, gets the answer of the first.
    if let known = c.shelf.void(at: sequence), known.epoch == epoch {
      leave(item, c)
      return answer(item, c.ref, .accepted(sequence: known.marker, duplicate: true))
    }
    if let other = c.shelf.repairing[sequence], other.epoch == epoch {
      return latecome(item, c, .duplicate(of: other.marker))
    }
    let commit: EpochGate.Commit
    do throws(Fault) {
      commit = try repairable(c, epoch: epoch, sequence: sequence)
    } catch {
      return refuse(item, c, error)
    }
    c.shelf.repairing[sequence] = GroupShelf.Void(
      sequence: sequence, generation: commit.place.generation, epoch: epoch, digest: commit.digest,
      marker: c.last + 1)
    leave(item, c)
    var item = item
    item.publication.frame = VoidMarker.frame(c.ref, of: sequence)
    item.publication.type = VoidMarker.type
    // Retries are known by the void commit.
    item.publication.producer = 0
    item.publication.producerSequence = 0
    enter(item)
    place(item, c, generation: c.gate.generation, at: now)
  }

  /// The commit, if it may be declared void: while no later epoch has a commit.
  private func repairable(
    _ c: Channel, epoch: UInt64, sequence: UInt64
  ) throws(Fault) -> EpochGate.Commit {
    guard c.ref.archived, c.ref.family == .skytale else {
      throw Fault(.unimplemented, "the node keeps no commits of this channel")
    }
    if let problem = currentProblem { throw problem }
    let place = EpochGate.Place(generation: c.gate.generation, epoch: epoch)
    guard let commit = c.gate.commit(place), commit.sequence <= c.written.last else {
      throw Fault(.notFound, "the group has no commit of epoch \(epoch)")
    }
    guard commit.sequence == sequence else {
      throw Fault(
        .conflict, "the commit of epoch \(epoch) stands at \(commit.sequence), not at \(sequence)")
    }
    if c.gate.goesOn(behind: epoch) {
      throw Fault(
        .conflict, "commits of later epochs follow; only the latest epoch's commit can be void")
    }
    guard c.shelf.voids.count + c.shelf.repairing.count < Limits.voidCommits else {
      throw Fault(
        .conflict, "the channel remembers \(Limits.voidCommits) void commits already")
    }
    return commit
  }

  /// Nobody gets the void commit from memory any more.
  private mutating func hide(_ commit: UInt64, _ c: Channel) {
    guard commit >= c.tailFirst, commit <= c.written.last else { return }
    let before = c.tail.bytes
    c.tail.replace(commit, with: hidden(c.tail[commit], c))
    counters.tailBytes += c.tail.bytes - before
  }

  /// What readers get in the place of a void commit.
  func hidden(_ delivery: Delivery, _ c: Channel) -> Delivery {
    var hidden = delivery
    hidden.frame = VoidMarker.frame(c.ref, of: delivery.sequence)
    hidden.frame.patch(delivery.sequence, at: hidden.frame.count - Limits.suffixBytes)
    hidden.hasSuffix = true
    hidden.type = VoidMarker.type
    return hidden
  }

  // MARK: questions

  /// Answers a question, or keeps it until there is an answer.
  mutating func look(_ item: Item, _ c: Channel, at now: Now) {
    guard let request = item.publication.request, !item.session.closed else { return }
    switch request.kind {
    case .welcome(let reference, let after, let waits):
      if let found = c.shelf.find(
        reference, after: after, generation: c.gate.generation, at: now.wall)
      {
        guard found.place.sequence + 1 >= c.sealed.oldest else {
          return answer(item, c.ref, .refused(Fault(.retentionPassed), winner: 0))
        }
        return fetch(item, c, found.place, epoch: found.epoch)
      }
      if waits { return wait(item, c) }
      answer(
        item, c.ref,
        .refused(
          Fault(.notFound, "no accepted commit has brought a Welcome for this key package"),
          winner: 0))
    case .groupInfo:
      guard let info = c.shelf.info else {
        let fault = Fault(.notFound, "no commit that counts has brought a GroupInfo")
        return answer(item, c.ref, .refused(fault, winner: 0))
      }
      guard c.gate.isLatest(info) else {
        return answer(item, c.ref, .refused(Fault(.groupInfoStale), winner: 0))
      }
      fetch(item, c, info.place, epoch: info.epoch)
    case .bundle, .repair: invariantFailure("no question")
    }
  }

  private mutating func wait(_ item: Item, _ c: Channel) {
    guard c.waiters.count < Limits.welcomeWaiters else {
      let fault = Fault(.unavailable, "too many wait for Welcomes of \(c.ref.name)")
      return answer(item, c.ref, .refused(fault, winner: 0))
    }
    c.waiters.append(item)
    item.session.waitsIn.append(c)
  }

  /// Reads the bytes that the answer wants.
  private mutating func fetch(
    _ item: Item, _ c: Channel, _ place: GroupRow.Place, epoch: UInt64
  ) {
    let key = GroupRow.bytesKey(place, of: c.ref.id)
    let ticket = ticket()
    lookups[ticket] = .group(c, item, place, epoch: epoch)
    c.lookups += 1
    counters.reads += 1
    effects.append(.seekBefore(ticket: ticket, key: key, prefix: key.count))
  }

  mutating func receiveGroup(
    _ row: Row?, _ item: Item, _ c: Channel, _ place: GroupRow.Place, epoch: UInt64, at now: Now
  ) {
    // Its commit became void meanwhile.
    if c.shelf.void(at: place.sequence) != nil { return look(item, c, at: now) }
    guard let row else {
      let fault = Fault(.notFound, "what was asked for has just been replaced; ask again")
      return answer(item, c.ref, .refused(fault, winner: 0))
    }
    if let request = item.publication.request, case .welcome(let reference, _, _) = request.kind {
      c.shelf.note(reference, askedFor: place)
    }
    let found = GroupAnswer(
      bytes: Bytes(row.value), sequence: place.sequence, epoch: epoch,
      generation: c.gate.generation)
    answer(item, c.ref, .found(found))
  }

  private mutating func lookAgain(_ c: Channel, at now: Now) {
    for item in take(waitersOf: c) { look(item, c, at: now) }
  }

  private func take(waitersOf c: Channel) -> [Item] {
    let all = c.waiters
    c.waiters = []
    for item in all { item.session.waitsIn.removeAll { $0 === c } }
    return all
  }

  /// Ends the waits for Welcomes of a channel; of a tenant's sessions alone, when one is named.
  mutating func endWaits(_ c: Channel, _ fault: Fault, of tenant: TenantID? = nil) {
    guard !c.waiters.isEmpty else { return }
    for item in take(waitersOf: c) {
      if let tenant, item.author.tenant != tenant {
        c.waiters.append(item)
        item.session.waitsIn.append(c)
      } else {
        answer(item, c.ref, .refused(fault, winner: 0))
      }
    }
  }
}

extension EpochGate {
  /// Whether no commit has come since the one that brought the GroupInfo.
  func isLatest(_ info: GroupShelf.Info) -> Bool {
    info.generation == generation && floor <= info.epoch
      && newest?.sequence ?? 0 <= info.place.sequence
  }
}
