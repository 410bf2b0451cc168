public import Base

extension NodeSettings {
  /// The listener for a scheduler's probes.
  public struct Probes: Sendable, Equatable {
    /// nil: off.
    public var listen: HostPort?
    /// The probe listener serves `/metrics` without a credential.
    public var servesMetrics: Bool
    /// These metrics include those that name skills and peer clusters.
    public var servesNames: Bool
    /// The longest time for which `/startupz` waits for the node to catch up.
    public var catchUp: Interval

    init(_ s: Settings) throws(Fault) {
      listen = s.address("probes.listen")
      servesMetrics = s.flag("probes.metrics")
      servesNames = s.flag("probes.metrics_names")
      catchUp = s.duration("probes.catch_up")
      if servesMetrics, listen == nil {
        throw Fault(.badSetting, "probes.metrics requires probes.listen")
      }
      if servesNames, !servesMetrics {
        throw Fault(.badSetting, "probes.metrics_names requires probes.metrics")
      }
    }
  }

  /// The addresses that clients are told instead of those that the node listens on.
  public struct Public: Sendable, Equatable {
    public enum Listener: String, CaseIterable, Sendable {
      case grpc, http, quic, registry
      case grpcTls = "grpc_tls"
      case httpTls = "http_tls"
    }

    /// The HTTPS addresses that lead to the cluster's edge listeners.
    public private(set) var edges: [HostPort] = []
    private var host: String?
    private var addresses: [Listener: HostPort] = [:]

    /// The hosts are all that the `public.*` settings name.
    public var hosts: [String] {
      Set((edges + addresses.values).map(\.host) + [host].compactMap(\.self)).sorted()
    }

    init(_ s: Settings) throws(Fault) {
      let text = s.text("public.host")
      if !text.isEmpty { host = try s.dialable(HostPort(host: text, port: 1), "public.host").host }
      for listener in Listener.allCases {
        let key = "public." + listener.rawValue
        if let given = s.address(key) { addresses[listener] = try s.dialable(given, key) }
      }
      guard case .list(let entries) = s["public.edges"].value else { return }
      for entry in entries where !entry.isEmpty {
        guard !entry.contains("/"), let place = HostPort(entry) else {
          throw Fault(
            .badSetting, "public.edges: an entry is HOST:PORT, such as eu.example.org:443")
        }
        edges.append(try s.dialable(place, "public.edges"))
      }
    }

    /// `bound`: the listener's own address; empty: it is off, though a proxy may offer it.
    public func address(of listener: Listener, bound: String) -> String {
      addresses[listener]?.description ?? address(bound: bound)
    }

    /// Returns a listener's address with `public.host`.
    public func address(bound: String) -> String {
      guard let host, let place = HostPort(bound), !place.isLoopback else { return bound }
      return HostPort(host: host, port: place.port).description
    }
  }
}

extension Settings {
  /// Checks an address that others are to dial, after putting the node's name for `{node}`.
  func dialable(_ given: HostPort, _ key: String) throws(Fault) -> HostPort {
    var place = given
    place.host = given.host.replacing("{node}", with: text("node_name"))
    let isName = place.host.allSatisfy {
      $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0))
    }
    let isAddress = place.isNumeric && place.host.count { $0 == ":" } != 1
    guard isName || isAddress, !place.host.isEmpty,
      place.description.utf8.count <= Limits.memberAddressBytes
    else {
      throw Fault(.badSetting, "\(key): \"\(place.host)\" is neither a host name nor an IP address")
    }
    if place.isWildcard || place.port == 0 {
      let part = place.isWildcard ? place.host : "port 0"
      throw Fault(.badSetting, "\(key): others cannot connect to \(part)")
    }
    return place
  }
}
