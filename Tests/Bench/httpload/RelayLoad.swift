import Base
import ChannelMessages
import Codec
import Grpc
import Loop

/// A publisher and readers for each channel. A message that is lost, doubled, out of order or
/// refused ends the program, and so does a call that ends.
final class RelayLoad {
  struct Plan {
    var channels: Int
    var readers: Int
    var bytes: Int
    /// Messages of a channel that may be on their way.
    var window: Int
    /// The run ends after so many messages a channel, or after this time.
    var messages: Int
    var time: Interval
    /// The time between two messages of a channel; nil: as fast as the window allows.
    var pause: Interval?
  }

  private final class Channel {
    let name = "bench/load/c\(UInt64.random(in: 0 ... .max))"
    var publisher: GrpcClientCall?
    var sent = 0
    /// Messages whose time has come.
    var due = 0
    var delivered = 0
  }

  private final class Handler: GrpcClientHandler {
    let load: RelayLoad
    /// nil for a publisher.
    let channel: Channel?
    var expected = 0

    init(_ load: RelayLoad, reading channel: Channel?) {
      self.load = load
      self.channel = channel
    }

    func receiveHeaders(on call: GrpcClientCall) { load.receiveReady() }

    func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
      guard let channel else {
        if (try? PublishResponse(decoding: bytes))?.sequence ?? 0 == 0 {
          fail("a publish was refused")
        }
        return
      }
      guard let payload = try? ReadResponse(decoding: bytes).payload,
        payload.count == load.plan.bytes
      else {
        fail("a damaged message")
      }
      let (number, sent) = payload.withUnsafeBytes {
        $0.loadUnaligned(fromByteOffset: 8, as: (Int, Int64).self)
      }
      if number != expected { fail("message \(number) came in place of \(expected)") }
      expected += 1
      load.receiveDelivery(channel, sentAt: sent)
    }

    func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
      if !load.isDone { fail("a call ended: \(status) \(message)") }
    }
  }

  /// A payload begins with eight bytes that are no MLS header, its number, and the time of its sending.
  static let headBytes = 24

  private let plan: Plan
  private let loop: EventLoop
  private var channels: [Channel] = []
  private var ready = 0
  private var began: Int64 = 0
  private var awaited = 0
  private var delays: [Int64] = []
  private var isDone = false
  private var now: Int64 { loop.now.monotonic.nanoseconds }

  init(_ plan: Plan, on loop: EventLoop) {
    self.plan = plan
    self.loop = loop
  }

  func start(_ connect: () -> GrpcClient) {
    channels = (0..<plan.channels).map { _ in Channel() }
    for channel in channels {
      channel.publisher = connect().call(ChannelService.publish.path, Handler(self, reading: nil))
      let request = ReadRequest(channel: channel.name, follow: true).framed()
      for _ in 0..<plan.readers {
        connect().ask(ChannelService.read.path, request, Handler(self, reading: channel))
      }
    }
  }

  private func receiveReady() {
    ready += 1
    guard ready == plan.channels * (plan.readers + 1) else { return }
    say("READY")
    began = now
    for (index, channel) in channels.enumerated() {
      let offset = (plan.pause?.nanoseconds ?? 0) * Int64(index) / Int64(plan.channels)
      loop.schedule(after: Interval(nanoseconds: offset)) { self.tick(channel) }
    }
  }

  private func tick(_ channel: Channel) {
    channel.due = plan.pause == nil ? plan.messages : min(channel.due + 1, plan.messages)
    publish(channel)
    finishIfDone()
    if let pause = plan.pause { loop.schedule(after: pause) { self.tick(channel) } }
  }

  private func publish(_ channel: Channel) {
    guard now - began < plan.time.nanoseconds else { return }
    while channel.sent < min(channel.due, channel.delivered / plan.readers + plan.window) {
      var payload = [UInt8](repeating: 0xEE, count: plan.bytes)
      payload.withUnsafeMutableBytes {
        $0.storeBytes(of: (channel.sent, now), toByteOffset: 8, as: (Int, Int64).self)
      }
      channel.publisher?.send(
        PublishRequest(channel: channel.sent == 0 ? channel.name : "", payload: payload).framed())
      channel.sent += 1
      awaited += plan.readers
      if channel.sent == plan.messages / 2, channel === channels[0] { say("HALF") }
    }
  }

  private func receiveDelivery(_ channel: Channel, sentAt: Int64) {
    channel.delivered += 1
    awaited -= 1
    delays.append(now - sentAt)
    publish(channel)
    finishIfDone()
  }

  private func finishIfDone() {
    guard awaited == 0, !isDone,
      now - began >= plan.time.nanoseconds || channels.allSatisfy({ $0.sent == plan.messages })
    else { return }
    isDone = true
    delays.sort()
    let p50 = delays[delays.count / 2] / 1_000
    let p99 = delays[delays.count * 99 / 100] / 1_000
    say(
      #"{"deliveries":\#(delays.count),"seconds":\#(Double(now - began) / 1e9),"p50":\#(p50),"p99":\#(p99)}"#
    )
    loop.stop()
  }
}
