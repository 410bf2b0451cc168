import Base
import Http
import Loop
import P2P
import P2PHost
import RegistryMessages
import Testing

@testable import Sidecar

@Suite("Known peers", .timeLimit(.minutes(1)))
struct PeerConnectorTests {
  @Test("Where a search has found agents is kept, as far as it takes no look-up")
  func found() throws {
    let loop = try EventLoop.start(index: 0)
    defer { loop.stop() }
    let agent = PeerIdentity.generate().id
    let told = loop.call { () -> [String] in
      let web = OutboundClient(OutboundRules(), WebClient(), proxies: .direct, on: loop)
      let book = PeerConnector(PeerHost(.generate(), on: loop, agent: "test/1"), web)
      var told: [String] = []
      book.onPlaces = { peer, places in told.append("\(peer) \(places ?? [])") }
      let places = "/ip4/10.0.0.1/tcp/4001,/dns4/example.org/tcp/4001"
      let skill = AnycastSkillInfo(skillID: "echo", tags: ["posthouse-addresses": places])
      book.remember([
        AnycastSkillRegistration(peerID: agent.description, skills: [skill]),
        AnycastSkillRegistration(peerID: "no peer", skills: [skill]),
      ])
      return told + ["\(book.knows(agent))"]
    }
    #expect(told == ["\(agent) [/ip4/10.0.0.1/tcp/4001]", "true"])
  }
}
