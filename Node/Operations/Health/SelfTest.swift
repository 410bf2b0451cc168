package import AdminMessages
import BaseCrypto
import Checks
import ControlPlane
import ManagedTls
package import NodeCore

/// The self-test adds to a node's report what only its files can tell: whether it could start again, and whether its last backup
/// still exists. A node that is not a process of its own has no such tests.
package final class SelfTest: Sendable {
  private let tests: Guarded<[BlockingTest]> = Guarded([])

  package init() {}

  /// `loop` is loop 0. `start` blocks, and returns the obstacles to a restart.
  package func enable(
    on loop: EventLoop, store: Store, start: @escaping @Sendable () -> [AdminTrouble]
  ) {
    func overdue(_ check: String, _ subject: String) -> AdminTrouble {
      AdminTrouble(
        check: check, warning: true, found: "the test of \(subject) has not finished",
        cure: "check again; if this lasts, look for a file system that hangs")
    }
    tests.value = [
      BlockingTest(on: loop, overdue: overdue("restart", "the node's files"), work: start),
      BlockingTest(on: loop, overdue: overdue("backups", "the last backup")) {
        guard let path = store.vanishedBackup() else { return [] }
        return [
          AdminTrouble(
            check: "backups", warning: true, found: "the last one is no longer in \(path)",
            cure: "posthouse cluster backup DIR")
        ]
      },
    ]
  }

  /// Runs on loop 0, and so does `done`, which gets nil if there are no tests.
  func run(reuse: Interval, _ done: @escaping @Sendable ([AdminTrouble]?) -> Void) {
    gather(tests.value) { test, end in
      test.run(reuse: reuse, end)
    } then: { (results: [[AdminTrouble]]) in
      done(results.isEmpty ? nil : results.flatMap(\.self))
    }
  }
}

extension ClusterHost {
  /// These settings keep this node's slots, or those that it follows, from failing over.
  var settingsAgainstFailover: [String] {
    [
      settings.replicates ? nil : "cluster.copies = false",
      settings.waitsForQuorum ? nil : "cluster.majority = false",
      settings.failoverAfter.nanoseconds > 0 ? nil : Health.manualFailover,
    ].compactMap(\.self)
  }

  /// A managed cluster has this problem until the replacement of its CA is complete.
  var caProblem: AdminTrouble? {
    guard let roster = keyRoster?.roster, roster.isReplacingCA || roster.isCAExposed else {
      return nil
    }
    return AdminTrouble(
      check: "ca", warning: true,
      found: roster.isReplacingCA
        ? "the replacement of the CA has not finished" : "an evicted node has the CA's key",
      cure: "posthouse tls replace-ca")
  }

  /// A node has this problem for as long as it accepts tokens that an evicted node can sign.
  var signingKeyProblem: AdminTrouble? {
    guard let evictions, node.signing.value.isExposed(evictions: evictions) else { return nil }
    return AdminTrouble(
      check: "signing-key", warning: true, found: "an evicted node has a valid signing key",
      cure: nodeWithoutKeyReplacement.map { "upgrade \($0), and the nodes replace the key" }
        ?? "the nodes replace it within a minute while the metadata store is up; then: posthouse signing-key rotate"
    )
  }
}
