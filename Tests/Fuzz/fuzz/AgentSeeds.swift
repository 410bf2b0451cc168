import Glibc
import MLS

/// Messages of other libraries: test vectors, and messages that were captured. Both lie beside the project; where they are
/// absent, the decoders begin with messages of our own library.
enum AgentSeeds {
  private static let vectors = folder("POSTHOUSE_MLS_VECTORS", "../shared/vectors/mls")
  private static let captures = folder("POSTHOUSE_MLS_CAPTURES", "../shared/peers/mls/captures")

  private static func folder(_ variable: String, _ otherwise: String) -> String {
    getenv(variable).map { String(cString: $0) } ?? otherwise
  }

  /// Names in `messages.json`. Its proposals stand without their type.
  private static let names: [String: (form: WireForm, head: [UInt8])] = [
    "mls_welcome": (.message, []), "mls_group_info": (.message, []),
    "mls_key_package": (.message, []), "public_message_application": (.message, []),
    "public_message_proposal": (.message, []), "public_message_commit": (.message, []),
    "private_message": (.message, []), "ratchet_tree": (.tree, []),
    "group_secrets": (.groupSecrets, []), "commit": (.commit, []),
    "add_proposal": (.proposal, [0, 1]), "update_proposal": (.proposal, [0, 2]),
    "remove_proposal": (.proposal, [0, 3]), "pre_shared_key_proposal": (.proposal, [0, 4]),
    "re_init_proposal": (.proposal, [0, 5]), "external_init_proposal": (.proposal, [0, 6]),
    "group_context_extensions_proposal": (.proposal, [0, 7]),
  ]

  /// Every tenth case of the vectors, and all captures, at most `size` bytes each.
  static func load(atMost size: Int) -> [(form: WireForm, bytes: [UInt8])] {
    var out: [(form: WireForm, bytes: [UInt8])] = []
    let text = run("gzip -dc '\(vectors)/messages.json.gz' 2>/dev/null")
    if text.isEmpty {
      Child.say(
        "NOT RUN: seeds from MLS vectors: no \(vectors) (POSTHOUSE_MLS_VECTORS names another)")
    }
    var name = ""
    var count = 0
    for part in text.split(separator: UInt8(ascii: "\"")) {
      if part.count < 40, let known = String(validating: part, as: UTF8.self), names[known] != nil {
        name = known
      } else if let (form, head) = names[name], let bytes = hex(part) {
        count += 1
        if count / names.count % 10 == 0, bytes.count < size { out.append((form, head + bytes)) }
        name = ""
      }
    }
    let files = run("ls '\(captures)' 2>/dev/null").split(separator: 10)
    if files.isEmpty {
      Child.say(
        "NOT RUN: seeds from MLS captures: no \(captures) (POSTHOUSE_MLS_CAPTURES names another)")
    }
    for file in files {
      let bytes = run("cat '\(captures)/\(String(decoding: file, as: UTF8.self))'")
      if bytes.count < size { out.append((.message, bytes)) }
    }
    return out
  }

  private static func hex(_ text: ArraySlice<UInt8>) -> [UInt8]? {
    guard text.count >= 2, text.count % 2 == 0 else { return nil }
    var out: [UInt8] = []
    out.reserveCapacity(text.count / 2)
    var high: UInt8?
    for letter in text {
      guard let digit = Character(UnicodeScalar(letter)).hexDigitValue else { return nil }
      if let upper = high {
        out.append(upper << 4 | UInt8(digit))
        high = nil
      } else {
        high = UInt8(digit)
      }
    }
    return out
  }

  /// What a command prints.
  private static func run(_ command: String) -> [UInt8] {
    guard let pipe = popen(command, "r") else { return [] }
    defer { pclose(pipe) }
    var out: [UInt8] = []
    var bytes = [UInt8](repeating: 0, count: 65_536)
    while true {
      let count = fread(&bytes, 1, bytes.count, pipe)
      if count == 0 { return out }
      out += bytes[..<count]
    }
  }
}
