import Base
import FoundationEssentials
import Glibc
import Testing

@testable import AgentStore

@Suite("The lock of an agent's directory")
final class DirectoryLockTests {
  private let directory = FileManager.default.temporaryDirectory.path + "/lock-\(UUID())"

  init() { mkdir(directory, 0o700) }
  deinit { try? FileManager.default.removeItem(atPath: directory) }

  @Test("The refusal says whether this process holds the lock")
  func holder() throws {
    let first = try AgentStore(directory: directory)
    let own = #expect(throws: Fault.self) { try AgentStore(directory: self.directory) }
    #expect(own?.reason == .directoryInUse && own?.detail.contains("this process") == true)
    first.end()
    let file = open(directory + "/agent.lock", O_RDWR | O_CLOEXEC)
    defer { close(file) }
    try #require(flock(file, LOCK_EX | LOCK_NB) == 0)
    let other = #expect(throws: Fault.self) { try AgentStore(directory: self.directory) }
    #expect(other?.reason == .directoryInUse && other?.detail.contains("another process") == true)
  }

  @Test("A copy of the descriptor, as a forked child has, does not keep the directory locked")
  func inherited() throws {
    let lock = try DirectoryLock(directory)
    let copy = dup(lock.file)
    defer { close(copy) }
    lock.release()
    try DirectoryLock(directory).release()
  }
}
