import AdminMessages
import Base
import ChannelMessages
import Codec
import FoundationEssentials
import Grpc
import Loop
import Report
import Settings
import Testing

@testable import NodeCore
@testable import Relay

/// Real nodes in this process, on Unix sockets and loopback ports of their own.
@Suite("A node", .timeLimit(.minutes(10)), .serialized)
struct NodeTests {
  /// A data directory that goes with the test, and a node on it.
  final class Running {
    let data: String
    let host: NodeHost
    init(_ data: String, _ more: [String] = [], grpc: String = "127.0.0.1:0") throws {
      self.data = data
      let settings = try nodeSettings(
        [
          "--data", data, "--grpc", grpc, "--http", "127.0.0.1:0", "--auth", "open",
          "--registry", "off",
        ]
          + more)
      host = try NodeHost(settings: settings, log: .silent)
    }
    func link() throws -> GrpcBlockingClient {
      try GrpcBlockingClient(.unix(path: host.addresses.admin))
    }
  }

  private func publish(
    _ client: GrpcBlockingClient, _ channel: String, _ numbers: ClosedRange<UInt64>
  ) throws -> [PublishResponse] {
    let call = client.bidi(ChannelService.publish.path)
    for n in numbers {
      var request = PublishRequest()
      request.channel = channel
      request.payload = Array("message \(n)".utf8)
      request.producerID = 9
      request.producerSequence = n
      call.send(request)
    }
    call.halfClose()
    var out: [PublishResponse] = []
    while let answer = try call.next(PublishResponse.self, timeout: .seconds(20)) {
      out.append(answer)
    }
    return out
  }

  @Test("Publishes are answered in order, kept over a restart, and a retry gets its first answer")
  func restart() throws {
    let folder = try TestFolder()
    var first: [UInt64] = []
    do {
      let node = try Running(folder.path)
      let answers = try publish(try node.link(), "acme/t/a", 1...50)
      first = answers.map(\.sequence)
      #expect(first == Array(1...50))
      node.host.drain()
    }
    let node = try Running(folder.path)
    defer { node.host.drain() }
    let again = try publish(try node.link(), "acme/t/a", 41...60)
    #expect(again.map(\.sequence) == Array(41...60))
    #expect(
      again.map(\.duplicate) == Array(repeating: true, count: 10)
        + Array(repeating: false, count: 10))
    var request = ReadRequest()
    request.channel = "acme/t/a"
    var read: [UInt64] = []
    let client = try node.link()
    let stream = client.serverStream(ChannelService.read.path, request.encoded())
    while let message = try stream.next(ReadResponse.self, timeout: .seconds(20)) {
      read.append(message.sequence)
    }
    #expect(read == Array(1...60))
  }

  @Test("A composed and a decomposed letter name two channels, also on one stream")
  func spellings() throws {
    let folder = try TestFolder()
    let node = try Running(folder.path)
    defer { node.host.drain() }
    let client = try node.link()
    let call = client.bidi(ChannelService.publish.path)
    var sequences: [UInt64?] = []
    for service in ["\u{e9}", "e\u{301}", "e\u{301}", "\u{e9}"] {
      var request = PublishRequest()
      request.channel = "acme/t/" + service
      request.payload = [1]
      call.send(request)
      sequences.append(try call.next(PublishResponse.self, timeout: .seconds(20))?.sequence)
    }
    call.halfClose()
    #expect(sequences == [1, 1, 2, 2])
    #expect(ChannelName("acme/t/\u{e9}") != ChannelName("acme/t/e\u{301}"))
    #expect(ChannelName("acme/\u{e9}/t") != ChannelName("acme/e\u{301}/t"))
  }

  @Test("One directory, one node")
  func oneProcess() throws {
    let folder = try TestFolder()
    let node = try Running(folder.path)
    defer { node.host.drain() }
    let fault = #expect(throws: Fault.self) { try Running(folder.path) }
    #expect(fault?.code == .conflict)
  }

  @Test("A node whose address is taken makes no directory, and names the setting")
  func addressFirst() throws {
    let folder = try TestFolder()
    let first = try Running(folder.path + "/a")
    defer { first.host.drain() }
    let fault = #expect(throws: Fault.self) {
      try Running(folder.path + "/b", grpc: first.host.addresses.grpc)
    }
    #expect(fault?.detail.contains("Address already in use (setting grpc, --grpc)") == true)
    #expect(!FileManager.default.fileExists(atPath: folder.path + "/b"))
  }

  @Test("A stopped node's directory answers operators, and an empty one says so")
  func offline() throws {
    let folder = try TestFolder()
    do {
      let node = try Running(folder.path)
      _ = try publish(try node.link(), "acme/t/b", 1...3)
      node.host.drain()
    }
    let offline = try OfflineNode(data: folder.path)
    defer { offline.close() }
    let client = try GrpcBlockingClient(.unix(path: offline.adminSocket))
    var request = AdminChannelRequest()
    request.name = "acme/t/b"
    let channel = try client.unary(AdminService.getChannel, request, AdminChannel.self)
    #expect(channel.lastSequence == 3)
    let empty = try TestFolder()
    #expect(throws: Fault.self) { try OfflineNode(data: empty.path) }
  }

  @Test(
    "A starting node waits for a command, which gives way unless it finishes",
    arguments: [true, false])
  func startBesideCommand(finishes: Bool) throws {
    let folder = try TestFolder()
    let data: String = folder.path
    try Running(data).host.drain()
    let offline = try OfflineNode(data: data)
    let hasFinished = Lock<Bool?>(nil)
    WorkerThread.detach(named: "command") {
      let done = Signal()
      if finishes {
        while !DirectoryHolder(of: data).isWanted { _ = done.wait(milliseconds: 5) }
        done.raise()
      }
      let result: Bool = offline.serve(until: done)
      hasFinished.withLock { $0 = result }
      offline.close()
    }
    let node = try Running(data)
    defer { node.host.drain() }
    #expect(hasFinished.withLock { $0 } == finishes)
    #expect(DirectoryHolder(of: data).isServing && !DirectoryHolder(of: data).isOffline)
    let second = #expect(throws: Fault.self) { try Running(data) }
    #expect(second?.code == .conflict)
  }
}

/// A folder of a test's own, gone with it.
final class TestFolder {
  let path: String
  init() throws {
    path = FileManager.default.temporaryDirectory.path + "/posthouse-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }
  deinit { TestFolder.left.withLock { $0.append(path) } }

  private static let left: Lock<[String]> = {
    WorkerThread.detach(named: "folders") {
      while true {
        pauseThread(.seconds(5))
        removeClosed()
      }
    }
    return Lock([])
  }()

  /// Removes folders that no test needs any more, once no file in them is open: a node that still runs would end the whole run
  /// of tests when its files are gone.
  private static func removeClosed() {
    let place = "/proc/self/fd"
    let open = ((try? FileManager.default.contentsOfDirectory(atPath: place)) ?? []).compactMap {
      try? FileManager.default.destinationOfSymbolicLink(atPath: "\(place)/\($0)")
    }
    left.withLock { left in
      left.removeAll { path in
        if open.contains(where: { $0.hasPrefix(path + "/") }) { return false }
        try? FileManager.default.removeItem(atPath: path)
        return true
      }
    }
  }
}
