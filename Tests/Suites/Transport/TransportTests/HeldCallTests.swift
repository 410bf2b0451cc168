internal import Grpc
internal import Loop
internal import Report
import Testing

@Suite(.timeLimit(.minutes(1))) struct HeldCallTests {
  @Test(
    "a held call's messages reach its handler, and only after the handler's own pause",
    arguments: [false, true])
  func checkedStream(isCheckedAtOnce: Bool) throws {
    let rig = try Rig()
    rig.server.register("/t.T/Checked") { call in
      call.pauseReading()
      if isCheckedAtOnce { call.resumeReading() }
      rig.held.withLock { $0.append(call) }
      return Rig.Silent(rig)
    }
    rig.server.holdCalls(early: ["/t.T/Echo": { _ in Rig.Echo(rig) }])
    let client = try rig.serve(.http2)
    let stream = client.bidi("/t.T/Checked")
    defer { stream.cancel() }
    stream.send([1, 2, 3])
    // The echo follows that message on one connection.
    try #require(try client.unary("/t.T/Echo", [1]) == [1])
    rig.server.serveHeld()
    try #require(poll { rig.held.withLock { $0.count } == 1 })
    let call = rig.held.withLock { $0[0] }
    #expect(call.loop.call { rig.log.withLock { $0.contains("message 3") } } == isCheckedAtOnce)
    call.loop.post { call.resumeReading() }
    #expect(poll { rig.log.withLock { $0.contains("message 3") } })
  }
}
