internal import CSys

extension Endpoint {
  /// True when somebody listens at this Unix socket: a file alone may be left over from a process that was killed.
  public var isServed: Bool {
    guard case .unix(let path) = self else { return false }
    let descriptor = sys_connect_unix(path)
    if descriptor >= 0 { sys_close(descriptor) }
    // Busy is not gone.
    return descriptor >= 0 || sys_is_again(Int(descriptor)) != 0
  }
}

/// The IP addresses by which this machine can be reached, those of loopback last.
public func ownAddresses() -> [String] {
  var text = [CChar](repeating: 0, count: 8 << 10)
  guard sys_own_addresses(&text, text.count) == 0 else { return [] }
  let bytes = text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
  let all = String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
  return all.filter { !isLoopbackText($0) } + all.filter(isLoopbackText)
}

private func isLoopbackText(_ address: String) -> Bool {
  address == "::1" || address.hasPrefix("127.")
}

extension SocketError {
  init(_ doing: String, _ negative: Int32) { self.init("\(doing): \(errorText(negative))") }
}

/// The text of an error that a call of CSys has returned.
func errorText(_ negative: Int32) -> String { String(cString: sys_error_text(-negative)) }

/// Prepares a process that will serve, once: SIGPIPE is ignored, the limit on open files raised.
/// Returns the limit in force.
@discardableResult public func prepareProcessForSockets() -> Int {
  sys_ignore_sigpipe()
  return Int(clamping: sys_raise_file_limit())
}
