internal import Base
internal import Loop
public import P2P

/// One try to reach a peer: its addresses in turn, the next one when one fails or is silent for a moment.
public final class PeerCall {
  private let host: PeerHost
  private var rest: ArraySlice<Multiaddr>
  private var underWay = 0
  private var reason = ""
  private var done: ((PeerLink?, String?) -> Void)?
  private var next = TimerID.none
  private var end = TimerID.none

  /// `done` is called once, never before `begin`: with the connection, or the reason that there is none.
  public init(
    _ host: PeerHost, _ addresses: [Multiaddr], _ done: @escaping (PeerLink?, String?) -> Void
  ) {
    self.host = host
    rest = addresses[...]
    self.done = done
  }

  public func begin() {
    // The timers keep this alive until it ends.
    end = host.loop.schedule(after: .seconds(Limits.anycastDialSeconds)) { [self] in
      finish("the peer does not answer")
    }
    dialNext()
  }

  private func dialNext() {
    host.loop.cancel(next)
    guard done != nil else { return }
    guard let address = rest.popFirst() else {
      if underWay == 0 { finish(reason) }
      return
    }
    next = host.loop.schedule(after: .milliseconds(Limits.anycastDialMilliseconds)) { [self] in
      dialNext()
    }
    underWay += 1
    host.dial(address) { [self] link, why in
      underWay -= 1
      if let link {
        // Another address was faster: one connection is enough.
        if done == nil { return link.close("not needed") }
        return finish(nil, link)
      }
      reason = "\(address): \(why)"
      dialNext()
    }
  }

  private func finish(_ reason: String?, _ link: PeerLink? = nil) {
    host.loop.cancel(next)
    host.loop.cancel(end)
    let callback = done
    done = nil
    callback?(link, reason)
  }
}
