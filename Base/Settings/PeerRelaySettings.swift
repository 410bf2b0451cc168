public import Base

extension NodeSettings {
  /// The relay for libp2p peers.
  public struct PeerRelay: Sendable, Equatable {
    public var listen: HostPort
    /// Over UDP as well.
    public var acceptsQuic: Bool
    /// Told to peers besides the addresses that it listens at.
    public var announced: [HostPort]
    public var reservations: Int
    /// 0: no limit.
    public var circuitBytes: UInt64
    public var circuitTime: Interval

    /// nil: off.
    init?(_ s: Settings) throws(Fault) {
      guard let place = s.address("p2p.listen") else { return nil }
      listen = place
      acceptsQuic = s.flag("p2p.quic")
      announced = []
      if case .list(let texts) = s["p2p.announce"].value {
        for text in texts where !text.isEmpty {
          guard let address = HostPort(text) else {
            throw Fault(.badSetting, "p2p.announce: \(text) is not HOST:PORT")
          }
          announced.append(address)
        }
      }
      reservations = Int(s.integer("p2p.reservations"))
      circuitBytes = UInt64(s.integer("p2p.circuit_bytes"))
      circuitTime = s.duration("p2p.circuit_time")
      if circuitTime.nanoseconds != 0, circuitTime.wholeSeconds < 1 {
        throw Fault(.badSetting, "p2p.circuit_time is at least 1s, or 0")
      }
    }
  }
}
