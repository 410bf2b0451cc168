internal import Base
internal import BaseCrypto
internal import Settings

/// The terms are the hosts and the lifetime of a node's next certificate: those of the options, else those of the old one.
struct CertificateTerms {
  static let options: [CommandOption] = [
    CommandOption("--no-hosts", "Drop the hosts of the old certificate."),
    CommandOption(
      "--days", value: "N",
      "The lifetime in days. Default: that of the old certificate, or \(Limits.certificateDays)."),
  ]

  let hosts: [String]
  let days: Int

  /// `directory` has the old certificate and its CA.
  init(_ call: Call, renewing old: Certificate?, in directory: String) throws(Fault) {
    let given: [String] = CertificateFiles.hosts(call)
    let dropsHosts: Bool = call.parsed.has("--no-hosts")
    if dropsHosts, !given.isEmpty {
      throw Fault(.usage, "--host and --no-hosts exclude each other")
    }
    hosts = given.isEmpty && !dropsHosts ? old?.hosts ?? [] : given
    days = try CertificateFiles.days(
      call, orElse: old.map { Self.days(of: $0, in: directory) } ?? Limits.certificateDays)
  }

  /// Reads the certificate that `ca` is to replace; nil: it is missing or damaged. Throws `conflict` for another cluster's.
  static func old(at path: String, for ca: ClusterCA) throws(Fault) -> Certificate? {
    let old: Certificate? = try? CertificateFile.certificates(path).first { !$0.isCA }
    guard let cluster = old?.node?.cluster, cluster != ca.cluster else { return old }
    throw Fault(
      .conflict,
      "\(path) is for cluster \(cluster), and its node cannot start with a certificate for \(ca.cluster): "
        + "use a CA of `posthouse tls init --name \(cluster)`, or another --out")
  }

  private static func days(of old: Certificate, in directory: String) -> Int {
    // Rounding removes the hour by which a certificate is backdated. The difference in nanoseconds could overflow.
    let seconds: Int64 =
      old.notAfter.nanoseconds / 1_000_000_000 - old.notBefore.nanoseconds / 1_000_000_000
    let days: Int = min(max(Int((seconds + 43_200) / 86_400), 1), Limits.certificateMaximumDays)
    // A lifetime that the CA's expiry has cut short must not be handed down to the next CA's certificates.
    let cas: [Certificate] =
      (try? CertificateFile.certificates("\(directory)/\(ClusterFiles.ca)")) ?? []
    return cas.contains { $0.notAfter == old.notAfter } ? max(days, Limits.certificateDays) : days
  }
}
