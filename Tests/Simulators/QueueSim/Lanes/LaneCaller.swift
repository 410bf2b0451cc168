import Base
import CallSim

/// A caller in one region of a `LaneWorld`.
struct LaneCaller {
  let process: SimProcess
  let program: CallerProgram
  let region: String
  private let ledger: CallLedger

  init(
    _ number: UInt64, of tenant: String = CallerProgram.ownTenant, in region: String,
    _ cluster: LaneCluster
  ) {
    self.region = region
    ledger = cluster.ledger
    process = cluster.network.startProcess("caller\(number)", of: tenant, in: region)
    program = CallerProgram(number, tenant: tenant, in: process.agent, ledger)
  }

  var path: LanePath { process.lanePath }

  /// Makes a call without further options.
  @discardableResult
  func call(taking milliseconds: Int, isKeyed: Bool = false) -> SimCall {
    start(ledger.makeCall(CallChoices(isKeyed: isKeyed), at: process.time), milliseconds)
  }

  func callWithOptions(taking milliseconds: Int) {
    let choices = CallChoices(drawnFrom: ledger.mix, caller: program.number)
    _ = start(ledger.makeCall(choices, isErratic: true, at: process.time), milliseconds)
  }

  private func start(_ call: SimCall, _ milliseconds: Int) -> SimCall {
    call.work = .milliseconds(Int64(milliseconds))
    program.start(call)
    return call
  }
}
