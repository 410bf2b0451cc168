internal import Glibc

/// Where the CAs are that a client trusts unless it is given its own: the system's store, or what `SSL_CERT_FILE` and
/// `SSL_CERT_DIR` name. As with Debian's OpenSSL, each variable replaces only its own half.
///
/// The TLS library's defaults are not enough: a libssl that a Python distribution brings along has a store of its own.
public struct TrustStore: Sendable, Equatable {
  /// A PEM bundle; nil when the system has none.
  public let file: String?
  /// Directories of certificates that are named by their subjects' hashes.
  public let directories: [String]
  private let systemFile: String?

  /// The bundles of Debian, Fedora, openSUSE and Alpine.
  private static let systemFiles = [
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem",
  ]
  private static let systemDirectory = "/etc/ssl/certs"

  /// The store of this process's environment as it is now.
  public static var current: TrustStore {
    TrustStore(systemFile: systemFiles.first { access($0, R_OK) == 0 }, environmentValue)
  }

  /// `variable` returns the value of an environment variable. An empty one counts as unset.
  init(systemFile: String?, _ variable: (String) -> String?) {
    self.systemFile = systemFile
    file = variable("SSL_CERT_FILE").flatMap { $0.isEmpty ? nil : $0 } ?? systemFile
    let named = variable("SSL_CERT_DIR")?.split(separator: ":").map(String.init) ?? []
    directories = named.isEmpty ? [Self.systemDirectory] : named
  }

  /// The same CAs for a library that parses whole directories: the system's bundle stands for the system's directory, which
  /// holds each certificate three times.
  public var eagerSources: (files: [String], directories: [String]) {
    let own = file.map { [$0] } ?? []
    guard let systemFile, directories.contains(Self.systemDirectory) else {
      return (own, directories)
    }
    return (
      file == systemFile ? own : own + [systemFile],
      directories.filter { $0 != Self.systemDirectory }
    )
  }
}

func environmentValue(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }
