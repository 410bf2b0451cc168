import Glibc
import Pipes

/// The file that a crash takes away, and the handlers that were there for each signal; set before any handler can run.
nonisolated(unsafe) private var fileToRemove: UnsafeMutablePointer<CChar>?
nonisolated(unsafe) private let earlier = UnsafeMutablePointer<sigaction>.allocate(capacity: 32)

/// Has the program end its MCP server when it crashes, and take this file away: AgentAnycast's SDK starts no daemon where a
/// socket's file is. At `kill -9` the kernel ends the server, and `SocketJanitor` removes the file.
func cleanUpWhenCrashing(_ path: String?) {
  fileToRemove = path.flatMap { strdup($0) }
  for number in [SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV] {
    guard sigaction(number, nil, earlier + Int(number)) == 0 else { continue }
    // Its flags and the stack that they ask for are those of Swift's own handler.
    var action = earlier[Int(number)]
    action.__sigaction_handler.sa_sigaction = { number, info, context in
      if let fileToRemove { unlink(fileToRemove) }
      ChildProgram.endLastWhenCrashing()
      // Swift's handler prints where the program was, and returns.
      let before = earlier[Int(number)]
      if before.sa_flags & SA_SIGINFO != 0 {
        before.__sigaction_handler.sa_sigaction?(number, info, context)
      }
      signal(number, SIG_DFL)
      raise(number)
    }
    action.sa_flags |= SA_SIGINFO
    sigaction(number, &action, nil)
  }
}
