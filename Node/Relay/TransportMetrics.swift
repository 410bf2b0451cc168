import NodeCore
import Operations
import Synchronization

extension NodeHost {
  /// Registers the counts of this process's transport, over all ports: connections, and peers it
  /// turned away by itself.
  func registerTransportMetrics() {
    func counter(
      _ name: String, _ help: String, _ read: @escaping @Sendable (TransportCounts) -> Int
    ) {
      metrics.counter(name, help) { Double(read(.shared)) }
    }
    counter("posthouse_connections_total", "Connections accepted, over all ports") {
      $0.accepted.load(ordering: .relaxed)
    }
    metrics.gauge("posthouse_connections", "Connections open, over all ports") {
      Double(TransportCounts.shared.open.load(ordering: .relaxed))
    }
    counter("posthouse_connections_refused_total", "Connections closed because a port was full") {
      $0.refusedFull.load(ordering: .relaxed)
    }
    counter(
      "posthouse_connections_over_file_limit_total",
      "Connections closed to keep file descriptors for the node's own files"
    ) { $0.refusedAtFileLimit.load(ordering: .relaxed) }
    counter("posthouse_connections_late_total", "Connections whose handshake or head was too slow")
    {
      $0.headTimeouts.load(ordering: .relaxed)
    }
    counter("posthouse_connections_silent_total", "Connections that answered no keepalive ping") {
      $0.keepaliveTimeouts.load(ordering: .relaxed)
    }
    counter("posthouse_floods_total", "Connections cut for floods of resets or control frames") {
      $0.floods.load(ordering: .relaxed)
    }
    counter("posthouse_tls_failures_total", "TLS handshakes that failed") {
      $0.tlsFailures.load(ordering: .relaxed)
    }
    counter("posthouse_protocol_errors_total", "Connections that broke HTTP") {
      $0.protocolErrors.load(ordering: .relaxed)
    }
    counter("posthouse_quic_connections_total", "HTTP/3 connections accepted") {
      $0.quicAccepted.load(ordering: .relaxed)
    }
    counter("posthouse_quic_retries_total", "Retry packets sent to validate an address") {
      $0.quicRetries.load(ordering: .relaxed)
    }
    counter("posthouse_quic_migrations_total", "QUIC connections that moved to a new address") {
      $0.quicMigrations.load(ordering: .relaxed)
    }
    counter("posthouse_quic_dropped_total", "QUIC packets dropped because a loop was behind") {
      $0.quicDropped.load(ordering: .relaxed)
    }
    counter("posthouse_too_large_total", "Messages, bodies and heads refused for their size") {
      $0.tooLarge.load(ordering: .relaxed)
    }
  }
}
