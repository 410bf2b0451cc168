internal import Base
internal import BaseCrypto
internal import Json
internal import Report
internal import Settings

enum TlsInit: Command {
  static let form = CommandForm(
    "tls init", "Create your own CA for a cluster. `cluster create` needs none.",
    options: [
      CertificateFiles.directoryOption,
      CommandOption("--name", value: "CLUSTER", "The cluster's name. Default: posthouse."),
      CertificateFiles.daysOption, Call.yes,
    ],
    examples: [
      "posthouse tls init", "posthouse tls init --dir /root/cluster-ca --name prod --days 3650",
    ])

  static func run(_ call: Call) throws(Fault) {
    let directory = call.parsed.value("--dir") ?? CertificateFiles.defaultDirectory
    let days = try CertificateFiles.days(call, orElse: Limits.caDays)
    let certificatePath = "\(directory)/\(ClusterFiles.ca)"
    let keyPath = "\(directory)/\(ClusterFiles.caKey)"
    let hasFiles = [certificatePath, keyPath].contains { CertificateFiles.exists($0) }
    var before: String?
    if hasFiles { before = try? CertificateFile.certificates(certificatePath).first?.cluster }
    let name = call.parsed.value("--name") ?? before ?? "posthouse"
    let wall = Timestamp.now()
    let ca = try ClusterCA.make(cluster: name, days: days, at: wall)
    if hasFiles {
      try call.confirm(
        "replacing the CA in \(directory), whose certificates no node will accept any more,",
        name: before ?? name)
    }
    try Folder.make(directory)
    try PrivateFile.write([
      (keyPath, ca.own.keyPem), (certificatePath, Secret(ca.own.certificatePem)),
    ])
    let certificate = ca.own.certificate
    call.renderer.show(
      .record(
        [Field("Cluster", name)] + [Field("Directory", directory)]
          + CertificateView.fields(certificate, at: wall).filter { $0.label.hasPrefix("Valid") },
        .object(
          CertificateView.members(certificate, at: wall) + [
            JsonMember("certificate_file", .string(certificatePath)),
            JsonMember("key_file", .string(keyPath)),
          ]), name: name,
        notes: [
          Note("Keep \(keyPath) off the nodes: who has it can join the cluster."),
          Note("Next: posthouse tls issue --dir \(directory) --node n1 --out certs-n1"),
        ]))
  }
}
