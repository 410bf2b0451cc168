internal import Grpc
internal import Http
internal import Loop
import Testing

@Suite("A session without a wire", .timeLimit(.minutes(10))) struct MemorySessionTests {
  private final class MemorySession: HttpSession {
    var home: EventLoop!
    var consumed = 0
    override var loop: EventLoop { home }
    override func consume(_ count: Int, of stream: HttpStream) { consumed += count }
  }

  @Test("A gRPC call is served from and into memory") func call() throws {
    let rig = try Rig()
    let result = rig.loops[0].call { () -> (answer: [UInt8], consumed: Int, isEnding: Bool) in
      let session = MemorySession(isServer: true, owner: HttpOwner(), settings: HttpSettings())
      session.home = rig.loops[0]
      let call = rig.server.makeCall(on: session.loop)
      session.attach(call)
      call.deliverFields(
        HeaderFields([
          (":method", "POST"), (":path", "/t.T/Reverse"), ("content-type", "application/grpc"),
        ]))
      let request: [UInt8] = [0, 0, 0, 0, 2, 1, 2]
      request.withUnsafeBytes { call.deliverData($0) }
      call.deliverEnd()
      var answer = [UInt8](repeating: 0, count: call.queuedBytes)
      session.take(call.queuedBytes, of: call, into: &answer)
      return (answer, session.consumed, call.isEnding)
    }
    #expect(result?.answer == [0, 0, 0, 0, 2, 2, 1])
    #expect(result?.consumed == 7 && result?.isEnding == true)
  }
}
