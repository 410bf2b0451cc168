public import Base
@preconcurrency internal import Glibc
internal import Report
internal import Synchronization

/// The group of the program that was started last, while that runs; 0: none. A handler of signals reads it, and takes no lock.
private let lastGroup = Atomic<pid_t>(0)

/// A program that this one has started, and speaks to in lines over its standard streams. Start it on a thread that lives as
/// long as it shall: the kernel sends it SIGTERM when that thread ends, with this program at the latest. Where util-linux is
/// missing, it only sees the end of its input then.
public final class ChildProgram: Sendable {
  public struct Events: Sendable {
    /// A line of its output, and one of its errors, without their ends. On threads of its own; the program waits meanwhile.
    public var line: @Sendable ([UInt8]) -> Void
    public var complaint: @Sendable ([UInt8]) -> Void
    /// The program has ended, or closed its output: how, in words. Comes once, after its last complaint. Programs that it
    /// started and left behind may still complain.
    public var end: @Sendable (String) -> Void

    public init(
      line: @escaping @Sendable ([UInt8]) -> Void, complaint: @escaping @Sendable ([UInt8]) -> Void,
      end: @escaping @Sendable (String) -> Void
    ) {
      self.line = line
      self.complaint = complaint
      self.end = end
    }
  }

  /// The words of `Events.end` for a program that has succeeded.
  public static let success: String = "it exited with status 0"

  private let id: pid_t
  private let input: LineWriter
  /// True once the kernel may give its number to another program.
  private let isGone = Lock(false)
  private let gone = Signal()

  /// Starts `command`: a program, looked for on the PATH, and its arguments. `longest`: bytes of a line; a longer one ends the
  /// program. `diesAtOnce`: the kernel sends SIGKILL instead of SIGTERM when the starting thread ends.
  public init(
    _ command: [String], longest: Int, diesAtOnce: Bool = false, _ events: Events
  ) throws(Fault) {
    let isPresent = command.first.flatMap(Self.path) != nil
    // A missing program is started alone, which reports the reason.
    let command = isPresent ? Self.ending(by: diesAtOnce ? "KILL" : "TERM") + command : command
    // One at a time: a pipe that is not marked yet would stay open in another child, and never end.
    let started = Self.starting.withLock { _ in Self.start(command) }
    let ours: [Int32]
    switch started {
    case .failure(let fault): throw fault
    case .success(let child): (id, ours) = child
    }
    input = LineWriter(to: ours[0], named: "child-in", most: 2 * longest, closes: true)
    let complained = Signal()
    readLines(from: ours[2], named: "child-err", longest: longest, events.complaint) { _ in
      close(ours[2])
      complained.raise()
    }
    readLines(from: ours[1], named: "child-out", longest: longest, events.line) { [self] why in
      close(ours[1])
      let how = reap()
      gone.raise()
      _ = complained.wait(milliseconds: 2_000)
      events.end(why ?? how)
    }
  }

  /// Bytes that wait for the program to read them.
  public var waitingBytes: Int { input.waitingBytes }

  /// False when the program does not read any more.
  @discardableResult public func write(_ line: [UInt8]) -> Bool { input.write(line) }

  /// Ends its input, which asks it to end; then asks by SIGTERM, then does not ask. Waits for each, as long as `milliseconds`.
  public func end(milliseconds: Int) {
    input.finish(milliseconds: 0)
    for signal in [SIGTERM, SIGKILL] {
      if gone.wait(milliseconds: milliseconds) { return gone.raise() }
      tell(signal)
    }
    if gone.wait(milliseconds: milliseconds) { gone.raise() }
  }

  /// Sends SIGTERM, and SIGKILL if the program has not ended after `milliseconds`.
  public func terminate(milliseconds: Int) {
    tell(SIGTERM)
    if gone.wait(milliseconds: milliseconds) { gone.raise() }
    abort(milliseconds: milliseconds)
  }

  /// Sends SIGKILL, and waits up to `milliseconds` for the program's end.
  public func abort(milliseconds: Int) {
    input.finish(milliseconds: 0)
    tell(SIGKILL)
    if gone.wait(milliseconds: milliseconds) { gone.raise() }
  }

  /// Tells the program, and those that it has started.
  private func tell(_ signal: Int32) { isGone.withLock { if !$0 { kill(-id, signal) } } }

  /// Asks the program that was started last, and those that it has started, to end. For a handler of signals.
  public static func endLastWhenCrashing() {
    let group = lastGroup.load(ordering: .relaxed)
    if group > 0 { kill(-group, SIGTERM) }
  }

  /// Its output has ended: it has a second to follow.
  private func reap() -> String {
    var status: Int32 = 0
    for turn in 0... {
      let isOver = isGone.withLock { isGone -> Bool in
        isGone = waitpid(id, &status, WNOHANG) != 0
        if isGone {
          _ = lastGroup.compareExchange(expected: id, desired: 0, ordering: .relaxed)
        }
        return isGone
      }
      if isOver { break }
      if turn == 50 { tell(SIGKILL) }
      usleep(20_000)
    }
    let signal = status & 0x7f
    return signal == 0 ? "it exited with status \(status >> 8 & 0xff)" : "signal \(signal) ended it"
  }

  private static let starting = Lock(())

  /// The program's number, and where its input, output and errors are written and read.
  private static func start(_ command: [String]) -> Result<(pid_t, [Int32]), Fault> {
    var ends: [Int32] = []
    for _ in 0..<3 {
      var pair: [Int32] = [-1, -1]
      guard pipe(&pair) == 0 else {
        for end in ends { close(end) }
        return .failure(Fault(.internal, "a pipe: \(reason(errno))"))
      }
      for end in pair { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
      ends += pair
    }
    let theirs = [ends[0], ends[3], ends[5]]
    let ours = [ends[1], ends[2], ends[4]]
    let started = spawn(command, theirs)
    for end in theirs { close(end) }
    if case .failure = started { for end in ours { close(end) } }
    return started.map { ($0, ours) }
  }

  private static func spawn(_ command: [String], _ streams: [Int32]) -> Result<pid_t, Fault> {
    guard let name = command.first else { return .failure(Fault(.usage, "no program")) }
    var actions = posix_spawn_file_actions_t()
    var attributes = posix_spawnattr_t()
    posix_spawn_file_actions_init(&actions)
    posix_spawnattr_init(&attributes)
    defer {
      posix_spawn_file_actions_destroy(&actions)
      posix_spawnattr_destroy(&attributes)
    }
    for (number, stream) in streams.enumerated() {
      posix_spawn_file_actions_adddup2(&actions, stream, Int32(number))
    }
    // Signals are blocked or ignored here; the child gets them as any program does. Its group ends with it.
    var none = sigset_t()
    var all = sigset_t()
    sigemptyset(&none)
    sigfillset(&all)
    posix_spawnattr_setsigmask(&attributes, &none)
    posix_spawnattr_setsigdefault(&attributes, &all)
    posix_spawnattr_setpgroup(&attributes, 0)
    posix_spawnattr_setflags(
      &attributes, Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
    var words: [UnsafeMutablePointer<CChar>?] = command.map { strdup($0) } + [nil]
    defer { for word in words { free(word) } }
    var id: pid_t = 0
    let failed = posix_spawnp(&id, command[0], &actions, &attributes, &words, environ)
    if failed != 0 { return .failure(Fault(.internal, "\(name): \(reason(failed))")) }
    lastGroup.store(id, ordering: .relaxed)
    return .success(id)
  }

  /// Words before a command that have the kernel end it with this program; `posix_spawn` cannot ask for that. util-linux is a
  /// part of every Debian.
  private static func ending(by signal: String) -> [String] {
    let setter = "/usr/bin/setpriv"
    return access(setter, X_OK) == 0 ? [setter, "--pdeathsig", signal, "--"] : []
  }

  /// The path of a program, which is looked for on the PATH unless its name has a slash; nil: there is no such program.
  public static func path(of name: String) -> String? {
    if name.contains("/") { return access(name, X_OK) == 0 ? name : nil }
    let folders = getenv("PATH").map { String(cString: $0) } ?? ""
    return folders.split(separator: ":").map { "\($0)/\(name)" }.first { access($0, X_OK) == 0 }
  }
}

extension ChildProgram {
  /// Cuts a command into words, as a shell does: quotes hold words together, and a backslash takes the next character as it is.
  /// nil: a quote has no end.
  public static func words(_ command: String) -> [String]? {
    var words: [String] = []
    var word: String?
    var quote: Character?
    var rest = command.makeIterator()
    while let character = rest.next() {
      switch character {
      case "\\" where quote != "'": word = (word ?? "") + String(rest.next() ?? "\\")
      case "'", "\"":
        if let open = quote {
          if open == character { quote = nil } else { word?.append(character) }
        } else {
          quote = character
          word = word ?? ""
        }
      case " ", "\t", "\n":
        if quote != nil {
          word?.append(character)
        } else {
          if let done = word { words.append(done) }
          word = nil
        }
      default: word = (word ?? "") + String(character)
      }
    }
    if let word { words.append(word) }
    return quote == nil ? words : nil
  }
}
