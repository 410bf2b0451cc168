@testable import AgentChannels
@testable import AgentKit
@testable import MLS

/// A member that takes every epoch before an admin's commit can, to prevent its removal.
final class Squatter {
  enum Way: CaseIterable {
    /// With updates of its own keys, which it may make.
    case validCommits
    /// With commits that nobody applies, again after each repair.
    case badCommits
  }

  private let way: Way
  private var mls: Group

  init(_ group: ChannelGroup, _ way: Way) throws {
    self.way = way
    mls = try Group(resuming: group.mls.encodedState(), unsure: 0, policy: group.mls.policy)
  }

  /// Runs until the call has ended, or for so many round trips. It is first in each.
  func resist(_ call: AgentWorld.Call, in world: AgentWorld, rounds: Int) throws {
    for _ in 0..<rounds where call.outcome == nil {
      world.relay.inject(try nextCommit())
      for program in world.programs { try world.pump(program, requests: 300, replies: 0) }
      for program in world.programs { try world.pump(program, requests: 0, replies: 20) }
    }
  }

  private func nextCommit() throws -> [UInt8] {
    if way == .badCommits { return Forgery.noise(epoch: mls.number, isCommit: true) }
    mls.clearProposals()
    let own = try mls.commit([])
    let message = own.message.encoded
    try mls.merge(own.accepted())
    return message
  }
}
