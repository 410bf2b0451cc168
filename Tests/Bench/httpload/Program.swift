import Base
import Glibc
import Grpc
import Http
import Http3
import Loop
import Report
import Tls

/// A client for tests and benchmarks that does the same over HTTP/2 with TLS and over HTTP/3.
@main struct Program {
  static let usage = """
    usage: httpload h2|h3 HOST:PORT AUTHORITY.pem COMMAND    (the certificate must name localhost)
      get PATH      prints status and body (h3 only)
      idle COUNT    connects so many waiting readers, prints READY, and stays until its input ends
      relay CHANNELS READERS BYTES WINDOW MESSAGES MILLISECONDS
                    publishes until either bound is reached; prints READY, HALF after half of MESSAGES, and a JSON result
      paced ...     the same over one connection, with ten messages a second for each channel
      bridge HOST:PORT MARK
                    (h3 only) prints the address at which it takes HTTP/2 in plaintext, and passes all calls on until its
                    input ends; makes the file MARK when the first call is answered
    """

  static func main() {
    do { try run(Array(CommandLine.arguments.dropFirst())) } catch { fail("\(error)") }
  }

  private static func run(_ words: [String]) throws {
    guard words.count >= 5, ["h2", "h3"].contains(words[0]), let endpoint = Endpoint(words[1])
    else { fail(usage) }
    prepareProcessForSockets()
    let loop = try EventLoop.start(index: 0)
    let tls = try TlsClientContext(TlsTrust(caFile: words[2]), protocols: [.h2])
    let dialer =
      words[0] == "h3" ? try Http3Dialer(caFile: words[2], serverName: "localhost") : nil
    let connect: @Sendable () -> GrpcClient = {
      GrpcClient(
        loop: loop, endpoint: endpoint, tls: { _ in tls.makeWire(serverName: "localhost") },
        dialer: dialer)
    }
    let numbers = words[4...].compactMap { Int($0) }.filter { $0 > 0 }
    switch words[3] {
    case "get":
      guard let dialer else { fail(usage) }
      loop.post { Download().start(words[4], endpoint, dialer, on: loop) }
    case "bridge" where words.count == 6:
      guard let dialer, let place = Endpoint(words[4]) else { fail(usage) }
      let listener = try Listener(place, loops: [loop]) { loop, _ in
        (Bridge(to: endpoint, dialer, on: loop, mark: words[5]).makeDriver(), nil)
      }
      say("\(listener.endpoint)")
      while readLine() != nil {}
      listener.close()
      // The last answers leave.
      usleep(50_000)
      _exit(0)
    case "idle" where numbers.count == 1:
      loop.post { IdleReaders(count: numbers[0], connect).start() }
      while readLine() != nil {}
      _exit(0)
    case "relay", "paced":
      guard numbers.count == 6, numbers[2] >= RelayLoad.headBytes else { fail(usage) }
      let plan = RelayLoad.Plan(
        channels: numbers[0], readers: numbers[1], bytes: numbers[2], window: numbers[3],
        messages: numbers[4],
        time: .milliseconds(Int64(numbers[5])),
        pause: words[3] == "paced" ? .milliseconds(100) : nil)
      let shared = plan.pause == nil ? nil : connect()
      loop.post { RelayLoad(plan, on: loop).start { shared ?? connect() } }
    default: fail(usage)
    }
    loop.join()
  }
}

func say(_ line: String) { StandardStream.output.write(line + "\n") }

func fail(_ why: String) -> Never {
  StandardStream.error.write("httpload: \(why)\n")
  _exit(1)
}
