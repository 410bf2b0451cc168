package import NodeCore

/// Lets a problem be logged once, and again when it has lasted for a while.
package struct Silence {
  private var said: [String: Instant] = [:]
  private static let again = Interval.seconds(30)

  package mutating func isNews(_ key: String, at now: Instant) -> Bool {
    if let last = said[key], now - last < Silence.again { return false }
    if said.count > 256 { said = [:] }
    said[key] = now
    return true
  }

  mutating func forget(_ key: String) { said[key] = nil }
}
