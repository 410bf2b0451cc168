import AgentBase
import Base
import CallCrypto

/// The parts of a hub that its callers and workers use. On the agent's loop.
final class HubServices {
  let context: SkillContext
  let turns: HubTurns
  let handles: HandleTable
  let address: WorkerAddress
  let random: RandomPool
  var log: SkillLog
  var callerRules = CallerRules()
  /// The handles of the leases that hold pieces for a bundle, by their pause. A timer runs for each entry.
  private var bundling: [Interval: [Int64]] = [:]

  init(
    _ context: SkillContext, sink: @escaping (Int64, SkillEvent) -> Void,
    endBatch: @escaping () -> Void
  ) {
    self.context = context
    turns = HubTurns(on: context.loop, endBatch: endBatch)
    handles = HandleTable(turns, sink: sink)
    address = WorkerAddress(random: context.loop.random())
    random = context.loop.randomPool()
    log = SkillLog(context)
  }

  var id: ObjectIdentifier { ObjectIdentifier(self) }
  var now: Now { context.loop.now }

  /// One node may have the queues of thousands of skills.
  func warnOfOwner(_ text: String) { log.warn(.silentOwner, text, at: now.monotonic) }

  func releaseSoon(_ lease: WorkerLease) {
    guard lease.bundler.isHolding, !exchange(&lease.awaitsBundleTimer, with: true) else { return }
    let pause: Interval = lease.bundler.reviewPause
    bundling[pause, default: []].append(lease.handle)
    guard bundling[pause]?.count == 1 else { return }
    context.loop.schedule(after: pause) { [self] in
      turns.batch {
        for handle in bundling.removeValue(forKey: pause) ?? [] {
          handles.run(.releaseBundle, for: handle)
        }
      }
    }
  }
}
