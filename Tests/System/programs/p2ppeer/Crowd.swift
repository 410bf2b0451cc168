import Base
import Loop
import P2P
import P2PHost

/// Many peers in one process, each with a connection to the same one. They stay until the process ends.
final class Crowd: @unchecked Sendable {
  /// Peers that connect at a time: a listener lets only so many wait that have not proved who they are.
  private static let atOnce = 16
  private static let all = Handoff<Crowd>()

  private let hosts: [PeerHost]
  private let answer = Handoff<String>()
  private var begun = 0
  private var done = 0

  init(_ count: Int, on loop: EventLoop) {
    hosts = (0..<count).map { _ in PeerHost(.generate(), on: loop, agent: "posthouse-test") }
  }

  func connect(to address: Multiaddr) -> String {
    guard let loop = hosts.first?.loop else { return "error a crowd of nobody" }
    Self.all.put(self)
    loop.post { [self] in
      for _ in 0..<Self.atOnce { next(address) }
    }
    guard case .element(let text) = answer.take(timeout: .seconds(60)) else {
      return "error \(done) of \(hosts.count) in 60 s"
    }
    return text
  }

  private func next(_ address: Multiaddr) {
    guard begun < hosts.count else { return }
    let host = hosts[begun]
    begun += 1
    host.onIdentify = { [self] _ in
      host.onIdentify = nil
      done += 1
      if done == hosts.count { answer.put("ok \(done)") } else { next(address) }
    }
    host.dial(address) { [self] link, reason in
      if link == nil { answer.put("error \(reason) after \(done)") }
    }
  }
}
