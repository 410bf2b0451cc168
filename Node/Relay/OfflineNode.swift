public import Base
import NodeCore
public import Report

/// A data directory opened without serving agents: one loop and an admin socket, so that operators'
/// commands work on a stopped node through the same calls as on a running one.
public final class OfflineNode: Sendable {
  /// The time that a command has to finish once a starting node waits for the directory.
  private static let graceMilliseconds: Int = 3_000

  private let host: NodeHost
  /// Where its admin service answers.
  public var adminSocket: String { host.addresses.admin }

  /// - Throws: `.notFound` when there is no node's data, `.conflict` when a node has it open.
  public init(data: String) throws(Fault) {
    // The configured socket is the service's: in use while it runs, and without a folder while it is stopped.
    let start = try NodeStart.read(
      arguments: ["--data", data, "--set", "loops=1", "--set", "admin_socket="], environment: [:])
    guard case .run(let settings, _) = start else { throw Fault(.internal) }
    host = try NodeHost(settings: settings, log: .silent, serving: .admin)
  }

  /// Waits until the command is `done`. Returns false if it has to give way to a starting node instead.
  public func serve(until done: Signal) -> Bool {
    while !DirectoryHolder(of: host.settings.data).isWanted {
      if done.wait(milliseconds: 100) { return true }
    }
    return done.wait(milliseconds: Self.graceMilliseconds)
  }

  public func close() { host.drain() }
}
