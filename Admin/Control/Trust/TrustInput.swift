package import Base
internal import BaseCrypto
internal import Codec
internal import Settings

// The input that the commands of issuers and peers share.
extension Call {
  func ask<Response: ProtoMessage>(_ method: MethodDescriptor, _ request: some ProtoMessage)
    throws(Fault) -> Response
  {
    try link().call(method, request, timeout: try timeout())
  }

  /// The content of a small file that is not empty; `-` is the standard input.
  package func file(_ path: String) throws(Fault) -> [UInt8] {
    // The error about a missing file would show the token.
    if path.hasPrefix("eyJ"), path.count(where: { $0 == "." }) == 2 {
      throw Fault(.usage, "this is a token: pass a file that has it, or - for standard input")
    }
    let saved: [UInt8]?
    do throws(Fault) {
      saved = try CertificateFile.read(path == "-" ? "/dev/stdin" : path)
    } catch {
      // Most of these files hold no certificates.
      throw Fault(
        .usage,
        error.detail.replacing(
          "any file of certificates", with: "\(Limits.certificateFileBytes) bytes"))
    }
    guard let bytes = saved else {
      throw Fault(.notFound, "there is no file \(path.prefix(200))", reason: .noSuchFile)
    }
    if bytes.isEmpty { throw Fault(.usage, "the file \(path) is empty") }
    return bytes
  }

  /// The values of a repeated option `NAME=VALUE`.
  package func pairs(_ option: String) throws(Fault) -> [String: String] {
    var found: [String: String] = [:]
    for text in parsed.values(option) {
      let parts = text.split(separator: "=", maxSplits: 1).map(String.init)
      guard parts.count == 2 else {
        throw Fault(.usage, "\(option) requires NAME=VALUE, not \"\(text)\"")
      }
      if found.updateValue(parts[1], forKey: parts[0]) != nil {
        throw Fault(.usage, "\(option) names \(parts[0]) twice")
      }
    }
    return found
  }
}

extension Shown {
  package static func pairs(_ pairs: [String: String]) -> String {
    orDash(pairs.map { "\($0)=\($1)" }.sorted().joined(separator: ","))
  }
}
