import AdminMessages
import Json
import NodeCore
import Token
import Trust
import TrustMessages

/// One call of an operator about issuers or peers. `reply` runs on `home`.
struct TrustAdmin: Sendable {
  struct Method: Sendable {
    let descriptor: MethodDescriptor
    fileprivate let read: @Sendable ([UInt8]) throws(Fault) -> TrustRequest.Kind

    init<Request: ProtoMessage>(
      _ descriptor: MethodDescriptor, _ kind: @escaping @Sendable (Request) -> TrustRequest.Kind
    ) {
      self.descriptor = descriptor
      read = { bytes throws(Fault) in kind(try Request(request: bytes)) }
    }
  }

  static let methods = [
    Method(AdminService.addIssuerRule) { .addRule($0) },
    Method(AdminService.listIssuerRules) { .listRules($0) },
    Method(AdminService.removeIssuerRules) { .removeRules($0) },
    Method(AdminService.testIssuerToken) { .testToken($0) },
    Method(AdminService.getPolicy) { .getPolicy($0) },
    Method(AdminService.putPolicy) { .putPolicy($0) },
    Method(AdminService.explainCall) { .explainCall($0) },
    Method(AdminService.getCard) { .getCard($0) },
    Method(AdminService.nameCluster) { .nameCluster($0) },
    Method(AdminService.addPeer) { .addPeer($0) },
    Method(AdminService.listPeers) { .listPeers($0) },
    Method(AdminService.exportSkill) { .export($0) },
    Method(AdminService.unexportSkill) { .unexport($0) },
    Method(AdminService.listExports) { .listExports($0) },
    Method(AdminService.listGuests) { .listGuests($0) },
    Method(AdminService.setGuest) { .setGuest($0) },
    Method(AdminService.awaitRevocations) { .awaitSpread($0) },
    Method(AdminService.reportCertificate) { .reportCertificate($0) },
    Method(AdminService.listCertificates) { .listCertificates($0) },
  ]

  /// A node that has just started on port 0 is listed without addresses until its next sync.
  private static let addressWait = Interval.seconds(10)

  let calls: AdminCalls
  let home: EventLoop
  let reply: @Sendable (Result<[UInt8], Fault>) -> Void

  func serve(_ method: Method, _ bytes: [UInt8]) {
    do throws(Fault) {
      switch try method.read(bytes) {
      case .export(let export):
        try export.check()
        // The node of the peers does not know which tenants exist.
        ask(.account(org: export.tenant)) { _ in answer(.export(export)) }
      case .addPeer(let card):
        ask(.trust(.addPeer(card))) { _ in answer(.listPeers(TrustFilter())) }
      case .nameCluster(let card) where card.urls.isEmpty: name(card)
      case .putPolicy(let upload): answer(.putPolicy(try upload.namingTenant()))
      case let request: answer(request)
      }
    } catch {
      reply(.failure(error))
    }
  }

  /// A cluster's first card has the addresses that agents get for its nodes.
  private func name(_ card: TrustCard) {
    calls.ask(.trust(.getCard(TrustFilter())), home) { earlier in
      guard earlier.fault?.code == .notFound else { return answer(.nameCluster(card)) }
      var first: TrustCard = card
      first.urls = Array(calls.node.edgeUrls.prefix(TrustLimits.items))
      if first.urls.isEmpty {
        return nameByNodes(card, until: home.now.monotonic + Self.addressWait)
      }
      if first.authorities.isEmpty { first.authorities = calls.node.edgeCaList }
      answer(.nameCluster(first))
    }
  }

  private func nameByNodes(_ card: TrustCard, until end: Instant) {
    // Peers may not reach the cluster's network. So a wildcard stays, and the operator is asked for a URL.
    ClusterAdmin.relays(calls.node, askedAt: nil) { list in
      let nodes = JsonValue(parsing: list)?["relays"]?.items ?? []
      let urls = nodes.compactMap { node in
        node["http_tls"]?.text.map { "https://" + $0 } ?? node["http"]?.text.map { "http://" + $0 }
      }
      let isComplete = !urls.isEmpty && urls.count == nodes.count
      home.post {
        if !isComplete, home.now.monotonic < end {
          home.schedule(after: .milliseconds(100)) { nameByNodes(card, until: end) }
        } else if urls.isEmpty {
          reply(
            .failure(
              Fault(.badRequest, "no node lists an address of the token API: give one with --url")))
        } else {
          var first = card
          first.urls = Array(urls.prefix(TrustLimits.items))
          answer(.nameCluster(first))
        }
      }
    }
  }

  private func ask(_ action: TokenAction, then next: @escaping @Sendable (TokenReply) -> Void) {
    calls.ask(action, home) { result in
      do throws(Fault) { next(try result.get()) } catch { reply(.failure(error)) }
    }
  }

  private func answer(_ request: TrustRequest.Kind) {
    ask(.trust(request)) { answer in
      switch answer {
      case .trust(.certificates(let message)): reply(.success(message.encoded()))
      case .trust(.rules(let message)): reply(.success(message.encoded()))
      case .trust(.exports(let message)): reply(.success(message.encoded()))
      case .trust(.policy(let message)): reply(.success(message.encoded()))
      case .trust(.explanation(let message)): reply(.success(message.encoded()))
      case .trust(.card(let message)): reply(.success(message.encoded()))
      case .trust(.peers(let message)): reply(.success(message.encoded()))
      case .trust(.spread(let message)): reply(.success(message.encoded()))
      case .trust(.guests(let message)): reply(.success(message.encoded()))
      default: reply(.failure(Fault(.internal, "an answer of the wrong shape")))
      }
    }
  }
}
