internal import Base
internal import CNgtcp2

extension quic_recovery {
  /// True when the path may drop long packets (RFC 8899 section 4.3): nothing is acknowledged, or, while short packets are,
  /// losses have brought the congestion window close to its minimum of two packets.
  ///
  /// The connection then sends packets of 1,200 bytes for good. ngtcp2 1.11 can shrink a sparse sender's window to two packets
  /// at one loss, so its connections go back sooner.
  var suggestsBlackHole: Bool {
    pto_count >= Limits.quicBlackHoleTimeouts || cwnd <= 3 * max_tx_udp_payload_size
  }
}
