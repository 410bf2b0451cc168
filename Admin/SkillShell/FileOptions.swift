internal import AgentKit
internal import Base
internal import Control
internal import Json
internal import Settings
internal import ShellProcess

/// The options that put files into a request or an answer.
enum FileOptions {
  static let options: [CommandOption] = [
    CommandOption("--file", value: "FILE", "Send this file, with its name and media type."),
    CommandOption(
      "--attach", value: "FIELD=FILE", "Add a file to the JSON object; may be given again.",
      repeats: true),
    CommandOption("--file-name", value: "TEXT", "The name to send. Default: the file's own."),
    CommandOption("--media-type", value: "TYPE", "The type to send. Default: by the file's name."),
  ]

  /// Returns the JSON value with the files, or nil if the options name none. `argument` is the request or the answer.
  static func payload(_ call: Call, argument: String?) throws(Fault) -> Payload? {
    let attached: [String: String] = try call.pairs("--attach")
    let paths: [String] = call.parsed.values("--file") + Array(attached.values)
    if paths.count != 1, let option = ["--file-name", "--media-type"].first(where: call.parsed.has)
    {
      throw Fault(.usage, "\(option) requires exactly one --file or --attach")
    }
    if paths.isEmpty { return nil }
    if let option = ["--bytes", "--text"].first(where: call.parsed.has) {
      throw Fault(.usage, "a file is sent as JSON, so \(option) does not apply")
    }
    if (paths + [argument ?? ""]).count(where: { $0 == "-" }) > 1 {
      throw Fault(.usage, "standard input can be read only once")
    }
    if let path = call.parsed.value("--file") {
      guard argument == nil, attached.isEmpty else {
        throw Fault(
          .usage, "--file is the whole value: add a file to JSON with --attach FIELD=FILE")
      }
      return Payload(try file(path, call).bytes, kind: .json)
    }
    // Piped JSON is not dropped, and a script without input needs no `{}`.
    let isAbsent: Bool =
      argument == nil && (call.renderer.terminal.isInputTerminal || paths.contains("-"))
    var members: [JsonMember] = try isAbsent ? [] : object(call.input(argument, named: "object"))
    for (field, path) in attached.sorted(by: { $0.key < $1.key }) {
      if members.contains(where: { $0.name == field }) {
        throw Fault(.usage, "--attach names the field \(field), which the object has already")
      }
      members.append((field, try file(path, call)))
    }
    return Payload(JsonValue.object(members).bytes, kind: .json)
  }

  private static func object(_ data: [UInt8]) throws(Fault) -> [JsonMember] {
    if data.isEmpty { return [] }
    let payload: Payload = try Payload(data, as: .json, source: "the value for --attach")
    guard case .object(let members) = try? payload.value() else {
      throw Fault(.usage, "--attach requires a JSON object")
    }
    return members
  }

  private static func file(_ path: String, _ call: Call) throws(Fault) -> JsonValue {
    let mediaType: String? = call.parsed.value("--media-type")
    if let mediaType, mediaType.split(separator: "/").count < 2 {
      throw Fault(.usage, "--media-type requires a type such as image/png, not \"\(mediaType)\"")
    }
    let ownName: String = path == "-" ? "" : String(path.split(separator: "/").last ?? "")
    let file: CallFile = CallFile(
      try UserFiles.read(path, limit: ShellLimits.fileBytes),
      name: call.parsed.value("--file-name") ?? ownName, mediaType: mediaType)
    return file.json(("data", .string(StandardBase64.encode(file.data))))
  }
}

extension CallFile {
  /// The file's JSON object, with `content` as its last member.
  func json(_ content: JsonMember) -> JsonValue {
    .object([
      ("type", .string("posthouse.file")), ("name", .string(name)),
      ("media_type", .string(mediaType)), content,
    ])
  }
}

extension JsonValue {
  /// Replaces the member `data` of each file in this value.
  func replacingFileData(with content: (CallFile) throws -> JsonMember) rethrows -> JsonValue {
    switch self {
    case .array(let items):
      return .array(try items.map { try $0.replacingFileData(with: content) })
    case .object(let members):
      if members.count == 4, self["type"]?.text == "posthouse.file", let name = self["name"]?.text,
        let mediaType = self["media_type"]?.text, let encoded = self["data"]?.text,
        let data = StandardBase64.decode(encoded)
      {
        let file: CallFile = CallFile(data, name: name, mediaType: mediaType)
        return file.json(try content(file))
      }
      return .object(try members.map { ($0.name, try $0.value.replacingFileData(with: content)) })
    default: return self
    }
  }
}
