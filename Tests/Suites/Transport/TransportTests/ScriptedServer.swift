internal import Base
internal import Grpc
internal import Loop
internal import Report

/// A server on loopback that answers a connection's first bytes with a fixed text.
final class ScriptedServer: Sendable {
  let listener: Listener
  /// The first bytes of each connection.
  let heard: Lock<[String]>

  /// `thenCloses`: the server closes after its answer; otherwise it stays silent.
  init(on loop: EventLoop, answer: [UInt8], thenCloses: Bool = false) throws {
    let heard = Lock<[String]>([])
    self.heard = heard
    listener = try Listener(.tcp(host: "127.0.0.1", port: 0), loops: [loop]) { _, _ in
      (Driver(answer, thenCloses, heard), nil)
    }
  }

  private final class Driver: ConnectionDriver {
    private var answer: [UInt8]?
    private let closes: Bool
    private let heard: Lock<[String]>

    init(_ answer: [UInt8], _ closes: Bool, _ heard: Lock<[String]>) {
      self.answer = answer
      self.closes = closes
      self.heard = heard
    }

    override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
      guard let answer = answer.take() else { return }
      heard.withLock { $0.append(String(decoding: bytes, as: UTF8.self)) }
      connection.output.append(answer)
      if closes { connection.closeWhenSent() } else { connection.markDirty() }
    }
  }
}

extension GrpcBlockingClient {
  /// Calls the rig's `Reverse`, and returns "ok" or the failure's message.
  func outcome() -> String {
    do throws(GrpcError) {
      return try unary("/t.T/Reverse", [1, 2], timeout: .seconds(20)) == [2, 1] ? "ok" : "wrong"
    } catch {
      return error.message
    }
  }
}
