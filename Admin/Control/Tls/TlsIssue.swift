internal import Base
internal import BaseCrypto
internal import Json
internal import Report
internal import Settings

/// Writes what a node needs, and nothing of it leaves the machine: ca.pem, node.pem, node.key.
enum TlsIssue: Command {
  static let form = CommandForm(
    "tls issue",
    "Issue a node's certificate and key from the cluster's CA. A renewal makes a new key, and keeps the node's id and "
      + "name. For an existing node whose certificate is lost, pass --node-id.",
    options: [
      CertificateFiles.directoryOption,
      CommandOption(
        "--node", value: "NODE_NAME", "The node's name. Default: that of the old certificate."),
      CommandOption(
        "--node-id", value: "HEX",
        "The node's id, 16 hex digits. Default: that of the certificate it replaces, else a fresh one."
      ),
      CommandOption(
        "--host", value: "HOST,...",
        "Names and addresses for programs that verify them. Default: those of the old certificate.",
        repeats: true),
      CommandOption("--out", value: "CERTDIR", "Where to write; made when it is missing."),
      Call.yes,
    ] + CertificateTerms.options,
    examples: [
      "posthouse tls issue --dir cluster-ca --node n1 --out certs-n1",
      "posthouse tls issue --node n1 --host n1.example.org,10.0.0.1 --days 90 --out certs-n1 --yes",
    ])

  static func run(_ call: Call) throws(Fault) {
    let directory = call.parsed.value("--dir") ?? CertificateFiles.defaultDirectory
    let out = try CertificateFiles.required(call, "--out", "CERTDIR")
    let (ca, authorityPem) = try CertificateFiles.loadCA(directory)
    if CertificateFiles.exists("\(out)/\(ClusterFiles.caKey)") {
      throw Fault(
        .usage, "\(out) holds the CA's key, which belongs on no node: give another --out")
    }
    let before: Certificate? = try CertificateTerms.old(at: "\(out)/\(ClusterFiles.node)", for: ca)
    let name: String =
      if let known = before?.node, !call.parsed.has("--node") {
        known.name
      } else {
        try CertificateFiles.required(call, "--node", "NODE_NAME")
      }
    let id: NodeID = try node(call, name, before)
    let isRenewal: Bool = before?.subject == name || before?.node?.node == id
    let terms: CertificateTerms = try CertificateTerms(
      call, renewing: isRenewal ? before : nil, in: out)
    let wall = Timestamp.now()
    let made = try ca.issue(node: id, name: name, hosts: terms.hosts, days: terms.days, at: wall)
    let paths = [ClusterFiles.nodeKey, ClusterFiles.node, ClusterFiles.ca].map {
      "\(out)/\($0)"
    }
    if paths.contains(where: { CertificateFiles.exists($0) }) {
      let old = before?.subject ?? name
      try call.confirm("replacing the certificate of \(old) in \(out)", name: old)
    }
    try Folder.make(out)
    try PrivateFile.write([
      (paths[0], made.keyPem), (paths[1], Secret(made.certificatePem)),
      (paths[2], Secret(authorityPem)),
    ])
    show(call, made.certificate, out, terms.days, wall)
  }

  private static func node(
    _ call: Call, _ name: String, _ before: Certificate?
  ) throws(Fault) -> NodeID {
    if let text = call.parsed.value("--node-id") {
      guard let given = NodeID(hex: text) else {
        if text == String(repeating: "0", count: 16) {
          throw Fault(.usage, "--node-id \(text): zero is no id, any other number is")
        }
        throw Fault(.usage, "--node-id requires 16 hex digits in lower case, not \"\(text)\"")
      }
      return given
    }
    if let known = before?.node, known.name == name { return known.node }
    return NodeID(max(1, Random.uint64()))
  }

  private static func show(
    _ call: Call, _ certificate: Certificate, _ out: String, _ days: Int, _ wall: Instant
  ) {
    var notes: [Note] = []
    if (certificate.notAfter - wall).wholeSeconds < Int64(days) * 86_400 - 60 {
      notes.append(Note("It expires with the CA, sooner than asked for.", .bad))
    }
    notes.append(
      Note(
        "Next: copy \(out) to the node, readable by its user alone; posthouse tls show \(out)/node.pem"
      ))
    call.renderer.show(
      .record(
        [Field("Node", certificate.subject)]
          + CertificateView.fields(certificate, at: wall).dropFirst(2)
          + [Field("Directory", out)],
        .object(
          CertificateView.members(certificate, at: wall) + [JsonMember("directory", .string(out))]),
        name: certificate.node?.node.description ?? certificate.subject, notes: notes))
  }
}
