internal import Base

/// The addresses that a later attempt has recently overtaken. Dials try them last, so that only the first of several
/// connections waits for them (RFC 8305 section 4).
struct SilentAddresses {
  private var entries: [(address: String, port: UInt16, until: Instant)] = []

  mutating func insert(_ address: String, port: UInt16, at now: Instant) {
    if entries.count == Limits.silentAddresses { entries.removeFirst() }
    entries.append((address, port, now + Limits.silentAddressMemory))
  }

  func addresses(port: UInt16, at now: Instant) -> Set<String> {
    Set(entries.filter { $0.port == port && now < $0.until }.map(\.address))
  }
}
