internal import Base

/// One block of a PEM text (RFC 7468), or a whole file in DER.
struct PemBlock {
  /// The kinds of content of a DER file.
  enum Form { case certificate, plainKey, encryptedKey, pkcs12, pkcs7 }

  /// `CERTIFICATE` and the like; empty for a file in DER.
  let label: String
  let der: Secret
  /// Its headers say that the content is encrypted (RFC 1421, as OpenSSL wrote keys for long).
  let isEncrypted: Bool

  var isCertificate: Bool {
    ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"].contains(label)
  }
  var isPrivateKey: Bool { label.hasSuffix("PRIVATE KEY") }

  func isFile(of form: Form) -> Bool { label.isEmpty && parses(as: form) }
}

/// The blocks of a file of certificates or keys, however it was saved: with a byte-order mark, in UTF-16, with line
/// ends of Windows, indented, in one line with `\n` written out, with text around, or in DER.
struct PemText {
  private(set) var blocks: [PemBlock] = []

  /// Throws `bad_certificate` for an empty file, one that is too long, and a block that is damaged.
  init(_ saved: [UInt8]) throws(Fault) {
    guard saved.count <= Limits.certificateFileBytes else {
      throw Fault(.badCertificate, "\(saved.count) bytes are no file of certificates")
    }
    guard !saved.isEmpty else { throw Fault(.badCertificate, "the file is empty") }
    guard var text = SavedText.utf8(saved) else {
      throw Fault(.badCertificate, "the file says that it is UTF-16, and is not")
    }
    // There may be a key in it.
    defer { Secret.wipe(&text) }
    var at = 0
    while let block = try Self.next(in: text, &at) { blocks.append(block) }
    guard blocks.isEmpty else { return }
    // A sequence of ASN.1.
    if saved[0] == 0x30, saved.contains(where: { $0 == 0 || $0 >= 0x80 }) {
      blocks.append(PemBlock(label: "", der: Secret(saved), isEncrypted: false))
    } else if let why = Self.excuse(text) {
      throw Fault(.badCertificate, why)
    }
  }

  /// Returns at least one certificate. `parse` returns nil for a block that is none.
  func certificates<Parsed>(_ parse: (PemBlock) -> Parsed?) throws(Fault) -> [Parsed] {
    var found: [Parsed] = []
    for block in blocks where block.isCertificate || block.label.isEmpty {
      if let parsed = parse(block) {
        found.append(parsed)
      } else if block.isCertificate {
        throw Fault(.badCertificate, "a certificate in the file is damaged")
      }
    }
    if found.isEmpty { throw Fault(.badCertificate, ForeignFile.insteadOfCertificate(blocks)) }
    return found
  }

  // MARK: blocks

  private static func next(in bytes: [UInt8], _ at: inout Int) throws(Fault) -> PemBlock? {
    guard let start = find("-----BEGIN ", in: bytes, from: at),
      let named = find("-----", in: bytes, from: start)
    else { return nil }
    let name = String(decoding: bytes[start..<(named - 5)], as: UTF8.self)
    guard let end = find("-----END \(name)-----", in: bytes, from: named) else {
      throw Fault(
        .badCertificate,
        "the file is cut off or damaged: a line -----END \(short(name))----- is missing")
    }
    at = end
    let content = bytes[named..<(end - name.utf8.count - 14)]
    let (head, body) = split(content)
    guard var der = decode(body) else {
      let line = bytes[..<start].count { $0 == 0x0a } + 1
      throw Fault(
        .badCertificate, "the \(short(name)) that begins in line \(line) is damaged (base64)")
    }
    defer { Secret.wipe(&der) }
    return PemBlock(
      label: name, der: Secret(der),
      isEncrypted: String(decoding: head, as: UTF8.self).includes("ENCRYPTED"))
  }

  /// Behind the next `words`.
  private static func find(_ words: String, in bytes: [UInt8], from: Int) -> Int? {
    let wanted = Array(words.utf8)
    var at = from
    while at + wanted.count <= bytes.count {
      if bytes[at] == wanted[0], bytes[at..<(at + wanted.count)].elementsEqual(wanted) {
        return at + wanted.count
      }
      at += 1
    }
    return nil
  }

  /// Splits a block into its headers, which end with an empty line, and its body.
  private static func split(_ content: ArraySlice<UInt8>) -> (ArraySlice<UInt8>, ArraySlice<UInt8>)
  {
    guard let colon = content.firstIndex(of: UInt8(ascii: ":")) else { return ([], content) }
    var lineIsEmpty = false
    for at in colon..<content.endIndex {
      switch content[at] {
      case 0x0a:
        if lineIsEmpty { return (content[..<at], content[at...]) }
        lineIsEmpty = true
      case 0x09, 0x0d, 0x20: break
      default: lineIsEmpty = false
      }
    }
    return (content, [])
  }

  /// Blanks of any kind, and `\n` written out, are no part of the base64.
  private static func decode(_ body: ArraySlice<UInt8>) -> [UInt8]? {
    var digits: [UInt8] = []
    digits.reserveCapacity(body.count)
    defer { Secret.wipe(&digits) }
    var isEscaped = false
    for byte in body {
      if isEscaped {
        isEscaped = false
      } else if byte == UInt8(ascii: "\\") {
        isEscaped = true
      } else if byte > 0x20, byte < 0x7f {
        digits.append(byte)
      }
    }
    guard digits.count.isMultiple(of: 4) else { return nil }
    if digits.isEmpty { return [] }
    return decodeBase64(digits)
  }

  private static func short(_ name: String) -> String {
    String(
      name.unicodeScalars.prefix(40).map { $0.isASCII && $0.value >= 0x20 ? Character($0) : "?" })
  }

  /// Why a text that is meant to be PEM has no block.
  private static func excuse(_ text: [UInt8]) -> String? {
    let start = String(decoding: text.prefix(4_096).drop { $0 <= 0x20 }, as: UTF8.self)
    if start.hasPrefix("LS0tLS1CRUdJTi") {
      return "the file is a PEM file in base64: decode it (base64 -d FILE)"
    }
    if start.hasPrefix("MII") {
      return "the file lacks its first and last line, such as -----BEGIN CERTIFICATE-----"
    }
    if find("BEGIN ", in: Array(start.utf8), from: 0) != nil {
      return
        "the line before the base64 is not as it was written: it requires five hyphens on both sides, "
        + "-----BEGIN CERTIFICATE-----"
    }
    return nil
  }
}
