internal import Base
internal import P2P
internal import Quic

/// The certificates of a WebTransport listener during one period of its `CertificateSchedule`.
struct WebTransportCertificates {
  let period: Int64
  let current: QuicCertificate
  /// Of the previous, the current and the next certificate. The Noise handshake lists all three, so that an address of the
  /// previous period still works.
  let confirmed: [CertificateHash]
  /// The hashes in an address: the current one and the next.
  var advertised: [CertificateHash] { Array(confirmed.dropFirst()) }

  init(_ schedule: CertificateSchedule, period: Int64) throws(QuicFault) {
    var made: [(certificate: QuicCertificate, der: [UInt8])] = []
    for number in (period - 1)...(period + 1) {
      made.append(
        try QuicCertificate.derive(
          from: schedule.secret(of: number), validity: schedule.validity(of: number)))
    }
    self.period = period
    current = made[1].certificate
    confirmed = made.map { CertificateHash(der: $0.der) }
  }
}

extension Limits {
  /// Between checks whether a new period has begun. One timer to the period's end would miss a suspend or a step of the clock.
  static let webTransportRotationCheck = Interval.minutes(1)
  /// Events, and their bytes, of streams that overtake the last message of the Noise handshake; more close the connection.
  static let webTransportEarlyEvents = 1_024
  static let webTransportEarlyBytes = 256 << 10
}
