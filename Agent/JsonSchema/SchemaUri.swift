/// The value of `$id` or `$ref`, made absolute (RFC 3986 section 5.2). It only ever names a part of the same document.
struct SchemaUri {
  /// The base of a schema without an `$id`.
  static let defaultBase = "schema:///"

  /// The URI without its fragment.
  let resource: String
  /// Percent-decoded: a JSON Pointer or an anchor.
  let fragment: String

  init(_ reference: String, base: String) {
    let head = reference.utf8.prefix { $0 != UInt8(ascii: "#") }
    resource = Self.resolve(String(decoding: head, as: UTF8.self), base: base)
    fragment = Self.percentDecoded(ArraySlice(reference.utf8.dropFirst(head.count + 1)))
  }

  private static func resolve(_ reference: String, base: String) -> String {
    if reference.isEmpty { return base }
    if reference.prefix(while: { $0 != "/" && $0 != "?" }).contains(":") { return reference }
    if reference.hasPrefix("//") { return "\(base.prefix { $0 != ":" }):\(reference)" }
    let withoutQuery = base.prefix { $0 != "?" }
    if reference.hasPrefix("?") { return withoutQuery + reference }
    // The first three segments of `scheme://authority/path` are not the path's.
    let segments = withoutQuery.split(separator: "/", omittingEmptySubsequences: false)
    var path = reference.hasPrefix("/") ? [] : Array(segments.dropFirst(3).dropLast())
    for segment in reference.split(separator: "/") where segment != "." {
      if segment == ".." { _ = path.popLast() } else { path.append(segment) }
    }
    if reference.hasSuffix("/") { path.append("") }
    return (segments.prefix(3) + path).joined(separator: "/")
  }

  private static func percentDecoded(_ text: ArraySlice<UInt8>) -> String {
    var rest = text
    var bytes: [UInt8] = []
    while let byte = rest.popFirst() {
      if byte == UInt8(ascii: "%"), rest.count >= 2,
        let decoded = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
      {
        bytes.append(decoded)
        rest.removeFirst(2)
      } else {
        bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
