internal import Base
internal import BaseCrypto
internal import Digest
internal import Json
internal import Report
internal import Settings

/// Brings one directory with the certificates of all nodes up to date. A job may run it again and again.
enum TlsCluster: Command {
  static let form = CommandForm(
    "tls cluster",
    "Create a CA and all node certificates, or renew those due. "
      + "A certificate is due if it is damaged, is from a former CA, differs from --host, or is past half of its lifetime.",
    options: [
      CertificateFiles.directoryOption,
      CommandOption("--name", value: "CLUSTER", "The cluster's name. Default: posthouse."),
      CommandOption("--nodes", value: "NODE_NAME,...", "The nodes' names."),
      CommandOption(
        "--host", value: "HOST,...",
        "Names and addresses; {node} is each node's name. Default: those of the old certificate.",
        repeats: true),
      CommandOption(
        "--out", value: "CERTDIR", "Gets ca.pem, and NAME.pem and NAME.key for each node."),
    ] + CertificateTerms.options,
    examples: ["posthouse tls cluster --dir cluster-ca --name prod --nodes n1,n2,n3 --out certs"])

  static func run(_ call: Call) throws(Fault) {
    let directory = call.parsed.value("--dir") ?? CertificateFiles.defaultDirectory
    let names = try names(call)
    let out = try CertificateFiles.required(call, "--out", "CERTDIR")
    let wall = Timestamp.now()
    let (ca, pem) = try loadCA(call, in: directory, for: out, at: wall)
    var files: [(path: String, content: BaseCrypto.Secret)] = []
    if try CertificateFile.read("\(out)/\(ClusterFiles.ca)") != pem {
      files.append(("\(out)/\(ClusterFiles.ca)", Secret(pem)))
    }
    var rows: [ViewRow] = []
    for name in names {
      let path = "\(out)/\(name).pem"
      let key = "\(out)/\(name).key"
      let old: Certificate? = try CertificateTerms.old(at: path, for: ca)
      let terms: CertificateTerms = try CertificateTerms(call, renewing: old, in: out)
      let hosts = terms.hosts.map { $0.replacing("{node}", with: name) }
      let made = try ca.issue(
        node: old?.node?.node ?? id(of: name, in: ca.cluster), name: old?.node?.name ?? name,
        hosts: hosts, days: terms.days, at: wall)
      if let old, old.hosts == made.certificate.hosts, isFresh(old, at: wall),
        old.isSigned(by: ca.own.certificate),
        (try? KeyedChain(certificate: path, key: key)) != nil
      {
        rows.append(row(old, "unchanged", wall))
        continue
      }
      files += [(key, made.keyPem), (path, Secret(made.certificatePem))]
      rows.append(row(made.certificate, old == nil ? "issued" : "renewed", wall))
    }
    try PrivateFile.write(files)
    call.renderer.show(
      .list([.left("NODE"), .left("ID"), .left("ACTION"), .left("EXPIRES")], rows))
  }

  private static func names(_ call: Call) throws(Fault) -> [String] {
    let names = try CertificateFiles.required(call, "--nodes", "NODE_NAME,...")
      .split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    for name in names
    where !isNodeName(name) || name.contains("/") || ["ca", "node"].contains(name) {
      throw Fault(.usage, "--nodes: \"\(name)\" cannot name a node and its files")
    }
    if Set(names).count < names.count { throw Fault(.usage, "--nodes names a node twice") }
    return names
  }

  /// Reads the CA, or creates it. Another CA takes over only if it and `out` trust each other, or nodes would lose their links.
  private static func loadCA(
    _ call: Call, in directory: String, for out: String, at wall: Instant
  ) throws(Fault) -> (ClusterCA, pem: [UInt8]) {
    try Folder.make(out)
    if fileIdentity(out) == fileIdentity(directory) {
      throw Fault(.usage, "the CA's key belongs on no node: give another --out than --dir")
    }
    let own = "\(directory)/\(ClusterFiles.ca)"
    let inUse = "\(out)/\(ClusterFiles.ca)"
    let name = call.parsed.value("--name")
    if CertificateFiles.exists(inUse) {
      let trusted: [Certificate] = try CertificateFile.certificates(inUse)
      let next: [Certificate] =
        CertificateFiles.exists(own) ? try CertificateFile.certificates(own) : []
      guard trusted.first.map(next.contains) == true else {
        throw Fault(.conflict, "\(out) has certificates of a CA that is not in \(directory)")
      }
      guard next.first.map(trusted.contains) == true else {
        throw Fault(
          .conflict,
          "\(inUse) lacks the CA of \(directory): append it, and copy the file to every node first")
      }
    } else if !CertificateFiles.exists(own) {
      let made = try ClusterCA.make(cluster: name ?? "posthouse", at: wall).own
      try Folder.make(directory)
      try PrivateFile.write([
        ("\(directory)/\(ClusterFiles.caKey)", made.keyPem),
        (own, Secret(made.certificatePem)),
      ])
    }
    let (ca, pem) = try CertificateFiles.loadCA(directory)
    if let name, name != ca.cluster {
      throw Fault(.conflict, "\(directory) has the CA of cluster \(ca.cluster), not \(name)")
    }
    return (ca, pem)
  }

  /// A node's id follows from its name, so a lost certificate can be issued again. The Helm chart computes the same.
  private static func id(of name: String, in cluster: String) -> NodeID {
    NodeID(UInt64(bigEndianBytes: sha256(utf8: "\(cluster)/\(name)")[..<8]))
  }

  /// More than half of the certificate's life is left.
  private static func isFresh(_ certificate: Certificate, at wall: Instant) -> Bool {
    certificate.notAfter - wall > wall - certificate.notBefore
  }

  private static func row(_ certificate: Certificate, _ action: String, _ wall: Instant) -> ViewRow
  {
    ViewRow(
      cells: [
        certificate.subject, certificate.node?.node.description ?? "-", action,
        Shown.time(certificate.notAfter.nanoseconds),
      ],
      json: .object(
        CertificateView.members(certificate, at: wall) + [JsonMember("action", .string(action))]),
      name: certificate.subject)
  }
}
