import BaseCrypto
package import Grpc
import NodeCore

/// A `DataPlaneService/OpenChannel` stream while the node's store opens. A SLIM app that has lost its connection throws
/// away what it publishes until it has a link again (slim-bindings 3.3.8) or raises an error (1.x), so the link comes
/// at once. What the app sends after it waits in the connection, and is read when the store is open.
///
/// The Link message is answered after checking only the JWT's signature and dates. After kill -9, an app still loses what it
/// publishes in the few milliseconds until that answer.
package final class OpeningStream: GrpcHandler {
  private let nodeName: String
  /// The family and MAC from its Link message, once that is answered.
  private(set) var link: (family: Family, mac: LinkMac?)?
  /// The first message, when it was no Link.
  private(set) var first: Bytes?

  package init(_ call: GrpcCall, nodeName: String) {
    self.nodeName = nodeName
    call.userData = self
  }

  package func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    call.pauseReading()
    let none = unsafe UnsafeRawBufferPointer(start: nil, count: 0)
    let family = unsafe SlimStream.family(ofLink: bytes)
    guard let view = unsafe try? SlimView(bytes), view.kind == .link,
      let envelope = unsafe try? SlimEnvelope(bytes, family: family, knownHeader: none),
      !envelope.link.isReply
    else {
      first = unsafe Bytes(bytes)
      return
    }
    do {
      let answer = try unsafe SlimLinkAnswer(bytes, envelope, family, nodeName: nodeName)
      link = (family, answer.mac)
      call.send(answer.frame)
    } catch {
      call.finish(error)
    }
  }

  package func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }
  package func receiveClosed(on call: GrpcCall) {}
}
