package import AgentBase
internal import Base
internal import Http
internal import Http3
package import Loop
package import RelayAccess
internal import Tls

internal import class Report.Lock

/// The sockets, proxies and TLS of one agent on Linux.
package final class AgentNetwork: HostNetwork {
  /// The sets of CAs that stay loaded. A further one has all of them loaded again.
  private static let mostTrusts = 256

  /// The contexts that have loaded one set of CAs.
  private struct Trust {
    /// In DER; empty: the system's CAs.
    let certificates: [[UInt8]]
    var overTcp: [Carrier: TlsClientContext] = [:]
    /// By server name.
    var overQuic: [String?: Http3Dialer] = [:]
  }

  private let loop: EventLoop
  private let rules: ProxyRules
  private let store = TrustStore.current
  private let signIn = SignInConnection()
  private let proxies = Lock<[ForwardProxy: HttpProxy]>([:])
  private let trusts = Lock<[PinnedCAs?: Trust]>([:])

  package init(_ loop: EventLoop, proxies: ProxyRules = .current) {
    self.loop = loop
    rules = proxies
  }

  /// An agent stays on TCP if GnuTLS cannot load its CAs.
  package func offers(_ carrier: Carrier, to place: ServicePlace) -> Bool {
    carrier != .http3 || (try? quicDialer(to: place)) != nil
  }

  package func proxy(for endpoint: HostAndPort, isSecure: Bool) throws(AgentError) -> ForwardProxy?
  {
    do throws(SocketError) {
      guard let proxy = try rules.proxy(for: Endpoint(endpoint), isSecure: isSecure) else {
        return nil
      }
      let name: ForwardProxy = isSecure ? .https : .http
      proxies.withLock { $0[name] = proxy }
      return name
    } catch {
      throw .unusableProxy(error.description, for: endpoint)
    }
  }

  package func load(_ ca: PinnedCAs?) throws(AgentError) { _ = try context(ca, for: .http2) }

  package func connect(
    to place: ServicePlace, over carrier: Carrier, _ timeouts: ConnectionTimeouts
  ) -> any HostConnection {
    var dial = DialSettings(place: place, carrier: carrier, timeouts: timeouts)
    dial.proxy = place.proxy.flatMap { name in proxies.withLock { $0[name] } }
    do throws(AgentError) {
      if carrier == .http3 {
        dial.quic = try quicDialer(to: place)
      } else if place.isSecure {
        dial.tls = try context(place.ca, for: carrier)
      }
    } catch {
      return NetworkConnection(dial, signIn, on: loop, failure: error.text)
    }
    return NetworkConnection(dial, signIn, on: loop)
  }

  // MARK: TLS

  private func trust(in ca: PinnedCAs?) throws(AgentError) -> Trust {
    if let known = trusts.withLock({ $0[ca] }) { return known }
    let trust = Trust(certificates: try ca?.certificates() ?? [])
    trusts.withLock { trusts in
      if trusts.count >= Self.mostTrusts { trusts = [:] }
      trusts[ca] = trust
    }
    return trust
  }

  private func context(_ ca: PinnedCAs?, for carrier: Carrier) throws(AgentError)
    -> TlsClientContext
  {
    let trust = try trust(in: ca)
    if let known = trust.overTcp[carrier] { return known }
    do throws(TlsError) {
      let made = try SharedTls.context(trusting: trust.certificates, for: carrier)
      trusts.withLock { $0[ca]?.overTcp[carrier] = made }
      return made
    } catch {
      throw AgentError(.transport, "bad_certificate", "\(error)")
    }
  }

  private func quicDialer(to place: ServicePlace) throws(AgentError) -> Http3Dialer {
    let trust = try trust(in: place.ca)
    let name = place.serverName
    if let known = trust.overQuic[name] { return known }
    do throws(SocketError) {
      let made =
        place.ca == nil
        ? try Http3Dialer(serverName: name, store: store)
        : try Http3Dialer(caCertificates: trust.certificates, serverName: name)
      trusts.withLock { $0[place.ca]?.overQuic[name] = made }
      return made
    } catch {
      throw AgentError(.transport, "bad_certificate", error.description)
    }
  }
}
