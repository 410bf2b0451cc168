import Base
import Glibc
import Pipes
import Report
import Testing

@Suite("Programs that are started", .timeLimit(.minutes(1))) struct PipesTests {
  /// The things that a program says, in order, and how it ends.
  private func run(_ command: [String], longest: Int = 1_000, lines: [String] = []) throws
    -> [String]
  {
    let said = Lock<[String]>([])
    let ended = Signal()
    let child = try ChildProgram(
      command, longest: longest,
      .init { line in
        said.withLock { $0.append(String(decoding: line, as: UTF8.self)) }
      } complaint: { line in
        said.withLock { $0.append("! " + String(decoding: line, as: UTF8.self)) }
      } end: { how in
        said.withLock { $0.append(how) }
        ended.raise()
      })
    for line in lines { child.write(Array(line.utf8)) }
    child.end(milliseconds: 10_000)
    #expect(ended.wait(milliseconds: 10_000))
    return said.withLock { $0 }
  }

  @Test("are read by threads that free their stacks without a join")
  func detachedThreads() throws {
    // The C header hides this function behind _GNU_SOURCE.
    let readAttributes = unsafeBitCast(
      try #require(dlsym(nil, "pthread_getattr_np")),
      to: (@convention(c) (pthread_t, UnsafeMutablePointer<pthread_attr_t>) -> Int32).self)
    let state = Lock<Int32>(-1)
    let ended = Signal()
    let events = ChildProgram.Events(
      line: { _ in }, complaint: { _ in },
      end: { _ in
        var attributes = pthread_attr_t()
        if readAttributes(pthread_self(), &attributes) == 0 {
          state.withLock { _ = pthread_attr_getdetachstate(&attributes, &$0) }
          pthread_attr_destroy(&attributes)
        }
        ended.raise()
      })
    try ChildProgram(["true"], longest: 1_000, events).end(milliseconds: 10_000)
    #expect(ended.wait(milliseconds: 10_000))
    #expect(state.withLock { $0 } == Int32(PTHREAD_CREATE_DETACHED))
  }

  @Test("speak in lines, and end when their input does")
  func lines() throws {
    #expect(try run(["cat"], lines: ["a", "", "b"]) == ["a", "", "b", "it exited with status 0"])
    let said = try run(["sh", "-c", "echo no >&2; read x; printf $x; exit 3"], lines: ["end"])
    #expect(Set(said) == ["! no", "end", "it exited with status 3"])
    #expect(said.last == "it exited with status 3")
  }

  @Test("are heard to their last complaint, which may take longer than they live")
  func lastWords() throws {
    let late = "(sleep 0.3; echo late >&2) > /dev/null & echo soon"
    #expect(try run(["sh", "-c", late]) == ["soon", "! late", "it exited with status 0"])
  }

  @Test("are ended when a line has no end")
  func endless() throws {
    let said = try run(["cat", "/dev/zero"])
    #expect(said == ["a line of more than 1000 bytes"])
  }

  @Test("are named when they cannot be started")
  func missing() {
    #expect { try run(["/nowhere/server"]) } throws: { "\($0)".contains("/nowhere/server") }
  }

  @Test(
    "are told their words as by a shell",
    arguments: [
      ("npx -y  server", ["npx", "-y", "server"]), (#"a "b c" 'd "e'"#, ["a", "b c", "d \"e"]),
      (#"a\ b '' c"d"e"#, ["a b", "", "cde"]), ("a 'b", nil), ("", []),
    ] as [(String, [String]?)])
  func words(command: String, words: [String]?) {
    #expect(ChildProgram.words(command) == words)
  }
}
