internal import Base
internal import BaseCrypto
internal import DiskFiles
internal import Glibc

/// The files of `posthouse dev`, which persist between runs. The SDKs know the path of `credential`, and use it if they are given
/// no other address, key or credential. It is valid for any agent and any skill of the tenant `dev`.
package struct DevDirectory {
  let path: String
  /// An admin socket elsewhere: a folder that a container shares with its host may not support sockets.
  var externalSocket: String?

  /// nil: the environment names no home.
  package init?(_ environment: [String: String]) {
    if let state = environment["XDG_STATE_HOME"], state.hasPrefix("/") {
      path = state + "/posthouse/dev"
    } else if let home = environment["HOME"], home.hasPrefix("/") {
      path = home + "/.local/state/posthouse/dev"
    } else {
      return nil
    }
  }

  /// Exists only while the node runs.
  package var credential: String { path + "/credential" }
  var root: String { path + "/dev.root" }
  var apiKey: String { path + "/api-key" }
  /// The node's last READY line.
  var addresses: String { path + "/addresses" }
  var data: String { path + "/data" }
  var socket: String { externalSocket ?? data + "/admin.sock" }

  var isServing: Bool {
    CertificateFiles.exists(credential) && (try? SocketProbe.check(socket)) != nil
  }

  /// Makes the directory, and runs `work` as its only user.
  func withLock(_ work: () throws(Fault) -> Void) throws(Fault) {
    guard socket.utf8.count < MemoryLayout.size(ofValue: sockaddr_un().sun_path) else {
      let setting = externalSocket == nil ? "XDG_STATE_HOME" : "--admin-socket"
      throw Fault(.usage, "\(socket) is too long for a socket: set \(setting) to a shorter path")
    }
    try Folder.make(path)
    let lock = unsafe open(path + "/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard lock >= 0 else { throw systemFault("open", path + "/lock") }
    defer { close(lock) }
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
      guard errno == EWOULDBLOCK else { throw systemFault("lock", path) }
      throw Fault(
        .conflict,
        "posthouse dev is already running in \(path): use that node, or set XDG_STATE_HOME for a second one"
      )
    }
    waitForKilledNode()
    try work()
  }

  /// The node of a killed run holds its data a moment longer. After 5 s the new node reports who has it.
  private func waitForKilledNode() {
    let lock = unsafe open(data + "/LOCK", O_RDWR | O_CLOEXEC)
    guard lock >= 0 else { return }
    defer { close(lock) }
    for _ in 0..<250 {
      if flock(lock, LOCK_EX | LOCK_NB) == 0 { return }
      usleep(20_000)
    }
  }
}
