internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import P2P
internal import Report

/// Finds the peers that go by other names than their peer ids (decentralized identifiers, W3C): `did:key` holds the key,
/// `did:web` names a document on a web server, `did:dns` a domain with a TXT record. Servers are asked only for names that the
/// user has typed: a name that a peer shows is never looked up. Lives on the daemon's loop.
final class Identities: @unchecked Sendable {
  typealias Answer = (Result<PeerID, GrpcError>) -> Void

  private struct Known {
    var peer: PeerID
    var until: Instant
  }
  private let web: OutboundClient
  private let loop: EventLoop
  private var known: [String: Known] = [:]
  private var searches = 0

  init(_ web: OutboundClient, _ loop: EventLoop) {
    self.web = web
    self.loop = loop
  }

  /// Finds the peer of a name that the user has typed: a peer id, or one of the above.
  /// `isLocal`: the user is on this machine.
  func find(_ name: String, isLocal: Bool = true, _ answer: @escaping Answer) {
    if let peer = try? PeerID(name) { return answer(.success(peer)) }
    if let peer = try? PeerID(didKey: name) { return answer(.success(peer)) }
    if let found = known[name], found.until > loop.now.monotonic {
      return answer(.success(found.peer))
    }
    let isDomain = name.hasPrefix("did:dns:")
    guard isDomain || name.hasPrefix("did:web:") else { return answer(.failure(.noPeer)) }
    guard searches < Limits.didSearches else {
      return answer(.failure(GrpcError(.unavailable, "too many names are looked up at a time")))
    }
    searches += 1
    let search = Search(name, self, answer)
    if isDomain { askDomain(search) } else { askServer(search, isLocal: isLocal) }
  }

  /// Has the answer back on the loop.
  private final class Search: @unchecked Sendable {
    let name: String
    private let owner: Identities
    private let answer: Answer

    init(_ name: String, _ owner: Identities, _ answer: @escaping Answer) {
      self.name = name
      self.owner = owner
      self.answer = answer
    }

    /// From any thread, once.
    func end(_ result: Result<PeerID, GrpcError>) {
      owner.loop.post { [self] in
        owner.searches -= 1
        if case .success(let peer) = result { owner.keep(name, peer) }
        answer(result)
      }
    }

    func fail(_ why: String) {
      end(.failure(GrpcError(.unavailable, "\(name.prefix(200)) is not found: \(why)")))
    }
  }

  private func keep(_ name: String, _ peer: PeerID) {
    let now = loop.now.monotonic
    if known.count >= Limits.didNames { known = known.filter { $0.value.until > now } }
    if known.count >= Limits.didNames { known = [:] }
    known[name] = Known(peer: peer, until: now + .seconds(Limits.didSeconds))
  }

  // MARK: did:web

  private func askServer(_ search: Search, isLocal: Bool) {
    guard let place = DidDocument.address(of: search.name).flatMap(WebAddress.init) else {
      return search.end(
        .failure(GrpcError(.invalidArgument, "\(search.name.prefix(200)) names no web server")))
    }
    let request = WebRequest(
      "GET", place, headers: [("accept", "application/did+json, application/json")],
      timeout: .seconds(Limits.didAnswerSeconds), answerBytes: Limits.didDocumentBytes)
    web.call(request, from: isLocal ? .local(place.origin) : .remote, follows: false) { result in
      switch result.map(\.answer) {
      case .failure(let fault): search.fail("\(place): \(fault)")
      case .success(let answer) where answer.status != 200:
        search.fail("\(place) answers with status \(answer.status)")
      case .success(let answer):
        do throws(DidFault) {
          search.end(.success(try DidDocument.peer(in: answer.body, of: search.name)))
        } catch {
          search.fail("\(place): \(error)")
        }
      }
    }
  }

  // MARK: did:dns

  private func askDomain(_ search: Search) {
    let domain = search.name.dropFirst("did:dns:".count)
    let isName = domain.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: ":") }
    guard isName, (1...200).contains(domain.utf8.count) else {
      return search.end(
        .failure(GrpcError(.invalidArgument, "\(search.name.prefix(200)) names no domain")))
    }
    // The library's look-up blocks.
    WorkerThread.detach(named: "txt") {
      do throws(SocketError) {
        let texts = try TextRecords.find("_did.\(domain)")
        let peers = texts.compactMap { text in
          try? PeerID(didKey: text.hasPrefix("did=") ? String(text.dropFirst(4)) : text)
        }
        guard let peer = peers.first else {
          return search.fail("_did.\(domain) has no TXT record with a did:key")
        }
        search.end(.success(peer))
      } catch {
        search.fail("\(error)")
      }
    }
  }
}
