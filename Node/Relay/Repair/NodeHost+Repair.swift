import Base
import Settings
import Store

extension NodeHost {
  /// Runs `work` and then `done` on a reader thread. Work that meets a damaged run waits for the repair and runs again.
  /// - Parameter failed: the fault of the last repair, which may have replaced the wanted run all the same.
  func readRepairing<Found>(
    repairs: Int = 0, failed: Fault? = nil,
    _ work: @escaping @Sendable (Store) throws(Fault) -> Found,
    then done: @escaping @Sendable (Store, Result<Found, Fault>) -> Void
  ) {
    store.read { [self] store in
      let result = Result { () throws(Fault) in try work(store) }
      guard case .failure(let fault) = result, fault.code == .damaged, let repair,
        let file = Store.damagedFile(fault)
      else { return done(store, result) }
      guard Store.isRunFile(file) else {
        repair.report.receiveDamagedTable(file)
        return done(store, result)
      }
      if let failed, Store.damagedFile(failed) == file { return done(store, .failure(failed)) }
      guard repairs < RepairLimits.repairsPerRead else {
        return done(store, .failure(RepairHost.underRepair(file)))
      }
      repair.afterRepair(of: file) { [self] in
        readRepairing(repairs: repairs + 1, failed: $0, work, then: done)
      }
    }
  }

  /// Adds the cure to the fault of a cluster's node that cannot open its data directory.
  func withCure(_ fault: Fault) -> Fault {
    guard fault.code == .damaged, settings.cluster != nil,
      Store.damagedFile(fault) != nil || fault.detail.contains(settings.data)
    else { return fault }
    return Fault(
      .damaged,
      "\(fault.detail). If other nodes have copies of this node's slots, no backup is needed: "
        + RepairReport.startEmpty(settings.data))
  }
}
