internal import CNgtcp2
internal import Loop

/// A second application protocol on an endpoint's socket. A client selects it by ALPN.
public struct QuicService {
  /// Its timeouts, windows and limit of connections have no effect: a connection gets the endpoint's before ALPN is read.
  var profile: QuicProfile
  var certificate: () -> QuicCertificate
  var maker: QuicEndpoint.Maker

  /// `certificate` is called for each handshake.
  public init(
    _ profile: QuicProfile, certificate: @escaping () -> QuicCertificate,
    _ maker: @escaping QuicEndpoint.Maker
  ) {
    self.profile = profile
    self.certificate = certificate
    self.maker = maker
  }
}

/// Stands in for a connection's driver until the ClientHello has named the application protocol.
final class UnselectedDriver: QuicDriver {}

extension QuicConnection {
  /// Gives an accepted connection the driver, certificate and transport parameters of its protocol. Returns false on failure.
  /// GnuTLS calls this after each ClientHello; a second one, after a HelloRetryRequest, changes nothing.
  func selectService() -> Bool {
    guard driver is UnselectedDriver else { return true }
    guard let tls, var maker = endpoint.maker else { return false }
    if let service = endpoint.secondService, let name = tls.selectedProtocol,
      service.profile.protocols.contains(name)
    {
      var parameters = ngtcp2_conn_get_local_transport_params(core).pointee
      QuicSetup.setFeatures(of: service.profile, in: &parameters)
      let code = ngtcp2_conn_set_local_transport_params_versioned(
        core, NGTCP2_TRANSPORT_PARAMS_VERSION, &parameters)
      guard code == 0, tls.use(service.certificate()) else { return false }
      profile = service.profile
      maker = service.maker
    }
    driver = maker(peer)
    driver.link = .passUnretained(self)
    return true
  }
}
