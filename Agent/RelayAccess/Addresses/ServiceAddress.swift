package import AgentBase
internal import Base

/// The URL of a relay, token API or registry, read as people give it.
package struct ServiceAddress: Equatable {
  package let isSecure: Bool
  /// A name is in lower case.
  let endpoint: HostAndPort
  /// The prefix of the path is empty or begins with `/`, and does not end with one.
  let prefix: String

  var origin: String { (isSecure ? "https://" : "http://") + endpoint.description }

  /// Reads `http[s]://HOST[:PORT][/PATH]`, with the scheme and host in any case and whitespace around it.
  /// - Throws: `bad_request`, which says what is wrong and never quotes a password.
  package init(_ given: String) throws(AgentError) {
    let text = Self.trimmed(given)
    func refusal(_ why: String) -> AgentError {
      let shown = text.lastIndex(of: "@").map { "..." + text[$0...] } ?? text
      return AgentError(
        .transport, "bad_request", "\(shown.debugDescription) is no address: \(why)",
        remedy: "write https://HOST:PORT, or http://HOST:PORT on this machine")
    }
    guard !text.unicodeScalars.contains(where: Self.isInvisible) else {
      throw refusal("it has a space or a control character inside")
    }
    isSecure = text.prefix(8).lowercased() == "https://"
    guard isSecure || text.prefix(7).lowercased() == "http://" else {
      throw refusal("it does not begin with https:// or http://")
    }
    let rest = text.dropFirst(isSecure ? 8 : 7)
    let authority = String(rest.prefix { $0 != "/" })
    if authority.includes("@") { throw refusal("it has a user or password") }
    if rest.contains(where: { $0 == "?" || $0 == "#" }) {
      throw refusal("it has a query or fragment")
    }
    let hasPort = authority.includes(":") && !authority.hasSuffix("]")
    guard var endpoint = HostAndPort(hasPort ? authority : authority + (isSecure ? ":443" : ":80"))
    else { throw refusal("it names no host, or no port up to 65535") }
    guard endpoint.isNumeric || endpoint.host.allSatisfy(Self.isOfName) else {
      throw refusal("the host is neither an ASCII name nor an IP address (IPv6 in brackets)")
    }
    var path = rest.dropFirst(authority.count)
    while path.hasSuffix("/") { path.removeLast() }
    if !endpoint.isNumeric { endpoint.host = endpoint.host.lowercased() }
    self.endpoint = endpoint
    prefix = String(path)
  }

  /// Returns a URL for a registry's address, which may be `HOST:PORT`.
  static func url(ofRegistry text: String) -> String {
    text.includes("://") ? text : "http://" + trimmed(text)
  }

  private static func trimmed(_ text: String) -> String {
    var rest = text.drop(while: { $0.isWhitespace })
    while rest.last?.isWhitespace == true { rest.removeLast() }
    return String(rest)
  }

  private static func isInvisible(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return !(0x21...0x7e).contains(scalar.value) }
    return scalar.properties.isWhitespace
      || [.control, .format].contains(scalar.properties.generalCategory)
  }

  private static func isOfName(_ character: Character) -> Bool {
    character.isASCII && (character.isLetter || character.isNumber || "-._".contains(character))
  }
}
