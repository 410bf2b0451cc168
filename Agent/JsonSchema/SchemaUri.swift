internal import Base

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
    let escaped = String(decoding: reference.utf8.dropFirst(head.count + 1), as: UTF8.self)
    fragment = String(decoding: Text.percentDecodeLeniently(escaped), as: UTF8.self)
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
}
