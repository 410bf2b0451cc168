internal import Glibc

/// The name of this machine or container. In Kubernetes it is the pod's name.
package enum HostName {
  /// The kernel's value, without a DNS look-up.
  package static var current: String {
    var name = [CChar](repeating: 0, count: 256)
    guard gethostname(&name, name.count - 1) == 0 else { return "unknown" }
    return String(
      decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }
}
