import MLS

/// Tracks the keys of this agent's own messages, so that none is used twice and readers can follow the ratchet.
///
/// Invariant: a run uses only generations below the last synced `next` plus `lease`. The next run starts behind those, and a
/// later generation in the log that it has not sent itself comes from another copy of the directory.
///
/// Such a message during the catch-up indicates a restored backup, and the agent commits new keys before it sends. After
/// the catch-up, it ends the channel with `agent_cloned`.
package struct OwnKeys {
  /// Keys that a run may use before it must sync its state again.
  static let lease: UInt32 = 32
  /// Keys in a row that may be missing from the log. Readers, those of mls-rs too, follow a sender for 1,000.
  static let longestGap: UInt32 = 512

  private struct Epoch {
    /// The generation behind the last own message in the log.
    var logged: UInt32
    /// An earlier run may have used the generations below this one.
    var reserved: UInt32
  }
  /// The current epoch, and those of this run whose messages can still be read.
  private var epochs: [UInt64: Epoch]
  private var epoch: UInt64
  /// The generation of the next message.
  package private(set) var next: UInt32
  private var leaseEnd: UInt32 = 0
  /// Another copy of the directory has sent in this epoch: no key of it is surely unused.
  var isSuperseded = false

  init(epoch: UInt64, next: UInt32 = 0, logged: UInt32 = 0, afterRestart: Bool) {
    self.epoch = epoch
    self.next = next
    epochs = [epoch: Epoch(logged: logged, reserved: afterRestart ? next + OwnKeys.lease : 0)]
  }

  var logged: UInt32 { epochs[epoch]?.logged ?? 0 }
  /// Keys to leave out before the next message.
  var toSkip: UInt32 { max(epochs[epoch]?.reserved ?? 0, next) - next }
  var mustSync: Bool { next >= leaseEnd }
  /// Readers could not follow the ratchet much further, or it is used up.
  var isExhausted: Bool {
    next >= logged + OwnKeys.longestGap || next + OwnKeys.lease >= MLSLimits.messagesAnEpoch
  }

  mutating func use(_ count: UInt32) { next += count }

  mutating func receiveSynced() { leaseEnd = next + OwnKeys.lease }

  /// `mayBeUsed`: the epoch began before this run had read the whole log, so an earlier run may have sent in it.
  package mutating func begin(_ new: UInt64, keeping past: Int, mayBeUsed: Bool) {
    epochs = epochs.filter { $0.key + UInt64(past) >= new }
    epochs[new] = Epoch(logged: 0, reserved: mayBeUsed ? OwnKeys.lease : 0)
    epoch = new
    next = 0
    leaseEnd = 0
    isSuperseded = false
  }

  /// The log has a message that this run sent.
  mutating func receiveLogged(_ generation: UInt32, in epoch: UInt64) {
    guard let known = epochs[epoch], generation >= known.logged, generation < .max >> 1 else {
      return
    }
    epochs[epoch]?.logged = generation + 1
  }

  /// The log has a message from this agent's leaf that this run did not send. Returns whether another copy of the directory
  /// sent it; otherwise it is an earlier run's, or a replay.
  mutating func receiveForeign(_ generation: UInt32, in epoch: UInt64) -> Bool {
    guard let known = epochs[epoch], generation >= known.logged else { return false }
    receiveLogged(generation, in: epoch)
    return generation >= known.reserved
  }
}
