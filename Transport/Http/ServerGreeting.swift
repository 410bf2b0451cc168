/// Tells a client of HTTP/2 what a server is that does not begin with SETTINGS (RFC 9113 section 3.4). Pure.
package enum ServerGreeting {
  /// Returns why a server's first bytes are not HTTP/2; nil when they may be.
  static func objection(to bytes: UnsafeRawBufferPointer) -> String? {
    // The first frame is at most 16 KiB long, so its length begins with a zero.
    if bytes.first == 0 { return nil }
    if bytes.starts(with: "HTTP/1.".utf8) { return "the peer does not speak HTTP/2, only HTTP/1" }
    if isTlsAlert(bytes) {
      return "the peer does not speak HTTP/2 without TLS: use https://"
    }
    return "the peer does not speak HTTP/2"
  }

  /// Whether the bytes begin the record of a TLS alert (RFC 8446 section 5.1).
  package static func isTlsAlert(_ bytes: UnsafeRawBufferPointer) -> Bool {
    bytes.starts(with: [21, 3])
  }

  /// Returns the reason for a connection that the server closed before its first answer.
  package static func earlyEnd(isSecure: Bool, version: String = "HTTP/2") -> String {
    let hint = isSecure ? "" : "; if the port requires TLS, use https://"
    return "the peer closed the connection without answering in \(version)" + hint
  }
}
