internal import Base
internal import BaseCrypto
internal import Glibc
internal import Settings

/// Directories and files of certificates, as `posthouse tls` reads and writes them. Everything is written with mode
/// 0600 into directories of mode 0700: keys lie beside what is public.
enum CertificateFiles {
  static func exists(_ path: String) -> Bool {
    var facts = stat()
    return unsafe lstat(path, &facts) == 0
  }

  /// The authority of a directory, and its file as it is: it may hold a second, older one behind it.
  static func loadCA(_ directory: String) throws(Fault) -> (ClusterCA, pem: [UInt8]) {
    guard let pem = try CertificateFile.read("\(directory)/\(ClusterFiles.ca)"),
      let key = try PrivateFile.read(
        "\(directory)/\(ClusterFiles.caKey)", limit: Limits.certificateFileBytes)
    else {
      throw Fault(
        .notFound,
        "\(directory) holds no cluster CA; make one: posthouse tls init --dir \(directory)")
    }
    do throws(Fault) {
      return (try ClusterCA(certificatePem: pem, keyPem: Secret(key)), pem)
    } catch {
      throw Fault(error.code, "\(directory): \(error.detail)")
    }
  }

  static let directoryOption = CommandOption(
    "--dir", value: "DIR", "The CA's directory. Default: \(defaultDirectory).")
  static let daysOption = CommandOption(
    "--days", value: "N", "Days until the CA expires. Default: \(Limits.caDays).")
  static let defaultDirectory = "cluster-ca"

  static func days(_ call: Call, orElse usual: Int) throws(Fault) -> Int {
    guard let days = try call.number("--days") else { return usual }
    return Int(clamping: days)
  }

  static func hosts(_ call: Call) -> [String] {
    call.parsed.values("--host").flatMap {
      $0.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }
  }

  /// Everything here is given as an option.
  static func required(_ call: Call, _ option: String, _ placeholder: String) throws(Fault)
    -> String
  {
    guard let text = call.parsed.value(option), !text.isEmpty else {
      throw Fault(
        .usage, "\(call.parsed.command?.name ?? "the command") requires \(option) \(placeholder)")
    }
    return text
  }
}
