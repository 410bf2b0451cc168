internal import Base
internal import BaseCrypto
internal import Json
internal import Report
internal import Settings

/// Ends with 1 for a certificate that does not hold now, so that a script need not read dates.
enum TlsShow: Command {
  static let form = CommandForm(
    "tls show",
    "Show a certificate and when it expires. The exit status is 1 if it is not valid now.",
    arguments: [CommandArgument("FILE")],
    examples: [
      "posthouse tls show /var/lib/posthouse/certificates/ca.pem",
      "posthouse tls show node.pem -o json",
    ])

  static func run(_ call: Call) throws(Fault) {
    let path = call.word(0)
    let all = try CertificateFile.certificates(path)
    let certificate = all[0]
    let wall = Timestamp.now()
    var notes: [Note] = []
    if let warning = CertificateView.warning(certificate, at: wall) { notes.append(warning) }
    if all.count > 1 {
      notes.append(
        Note("The file holds \(all.count - 1) more: \(Shown.list(all.dropFirst().map(\.subject))).")
      )
    }
    call.renderer.show(
      .record(
        CertificateView.fields(certificate, at: wall),
        .object(
          CertificateView.members(certificate, at: wall) + [
            JsonMember("more", .integer(Int64(all.count - 1)))
          ]), name: certificate.node?.node.description ?? certificate.subject, notes: notes))
    let age = certificate.age(at: wall)
    if age == .expired || age == .notYetValid { call.outcome = .failed }
  }
}
