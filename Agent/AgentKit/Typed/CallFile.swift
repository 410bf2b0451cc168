internal import FoundationEssentials
package import Json

/// A file or a picture: alone, or anywhere inside a request, a result, a question, an answer or a state.
public struct CallFile: Sendable, Equatable {
  /// The JSON Schema of a file, for use in a skill's schemas.
  public static let schema: String = """
    {"type":"object","properties":{"type":{"type":"string","const":"\(marker)"},"name":{"type":"string"},\
    "media_type":{"type":"string"},"data":{"type":"string","contentEncoding":"base64"}},\
    "required":["type","name","media_type","data"]}
    """
  private static let marker: String = "posthouse.file"

  public var data: [UInt8]
  /// The sender chooses the name, so do not use it as a path.
  public var name: String
  public var mediaType: String

  /// Without a `mediaType`, the type is guessed from the first bytes, and else from the name.
  public init(_ data: [UInt8], name: String = "", mediaType: String? = nil) {
    self.data = data
    self.name = name
    self.mediaType =
      mediaType.flatMap { $0.isEmpty ? nil : $0 } ?? MediaTypes.guess(name: name, data: data)
  }

  /// Reads a file from disk. Its name is the last component of the path.
  /// - Throws: `bad_request` if the file cannot be read.
  public static func read(_ path: String) throws(AgentError) -> CallFile {
    let url: URL = URL(fileURLWithPath: path)
    do {
      return CallFile(Array(try Data(contentsOf: url)), name: url.lastPathComponent)
    } catch {
      throw AgentError(.runtime, "bad_request", "cannot read the file \(path): \(error)")
    }
  }

  public var isImage: Bool { mediaType.lowercased().hasPrefix("image/") }

  /// Returns nil for another value than a file, such as an object with further members.
  package init?(_ json: JsonValue) {
    guard case .object(let members) = json, members.count == 4, json["type"]?.text == Self.marker,
      let name = json["name"]?.text, let mediaType = json["media_type"]?.text,
      let data = json["data"]?.text.flatMap({ Data(base64Encoded: $0) })
    else { return nil }
    self.init(Array(data), name: name, mediaType: mediaType)
  }

  fileprivate static func all(in json: JsonValue) -> [CallFile] {
    if let file = CallFile(json) { return [file] }
    guard case .object(let members) = json else { return json.items.flatMap(all) }
    return members.flatMap { all(in: $0.value) }
  }
}

extension CallFile: Codable {
  private enum CodingKeys: String, CodingKey {
    case type, name, data
    case mediaType = "media_type"
  }

  public init(from decoder: any Decoder) throws {
    let members: KeyedDecodingContainer<CodingKeys> = try decoder.container(
      keyedBy: CodingKeys.self)
    guard try members.decode(String.self, forKey: .type) == Self.marker else {
      throw DecodingError.dataCorruptedError(
        forKey: .type, in: members, debugDescription: "a file has the type \(Self.marker)")
    }
    try self.init(
      Array(members.decode(Data.self, forKey: .data)),
      name: members.decodeIfPresent(String.self, forKey: .name) ?? "",
      mediaType: members.decodeIfPresent(String.self, forKey: .mediaType))
  }

  public func encode(to encoder: any Encoder) throws {
    var members: KeyedEncodingContainer<CodingKeys> = encoder.container(keyedBy: CodingKeys.self)
    try members.encode(Self.marker, forKey: .type)
    try members.encode(name, forKey: .name)
    try members.encode(mediaType, forKey: .mediaType)
    try members.encode(Data(data), forKey: .data)
  }
}

extension CallFile: CustomStringConvertible {
  /// The description leaves the contents out.
  public var description: String {
    "CallFile(\(name.debugDescription), \(mediaType.debugDescription), \(data.count) bytes)"
  }
}

extension Payload {
  /// The files anywhere in a JSON payload, in their order, for a program that has no type for the payload.
  public var files: [CallFile] {
    guard kind == .json, let json = JsonValue(parsing: data, within: .ofValues) else { return [] }
    return CallFile.all(in: json)
  }
}

/// The media types that models and assistants commonly accept.
private enum MediaTypes {
  static let byExtension: [String: String] = [
    "png": "image/png", "jpg": "image/jpeg", "jpeg": "image/jpeg", "gif": "image/gif",
    "webp": "image/webp",
    "svg": "image/svg+xml", "pdf": "application/pdf", "json": "application/json",
    "xml": "application/xml",
    "zip": "application/zip", "txt": "text/plain", "md": "text/markdown", "csv": "text/csv",
    "html": "text/html",
    "mp3": "audio/mpeg", "wav": "audio/wav", "ogg": "audio/ogg", "mp4": "video/mp4",
    "webm": "video/webm",
    "docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
  ]
  static let signatures: [(start: [UInt8], type: String)] = [
    ([0x89, 0x50, 0x4e, 0x47], "image/png"), ([0xff, 0xd8, 0xff], "image/jpeg"),
    (Array("GIF8".utf8), "image/gif"), (Array("%PDF-".utf8), "application/pdf"),
  ]

  static func guess(name: String, data: [UInt8]) -> String {
    if let known = signatures.first(where: { data.starts(with: $0.start) }) { return known.type }
    if data.starts(with: "RIFF".utf8), data.dropFirst(8).starts(with: "WEBP".utf8) {
      return "image/webp"
    }
    let ending: Substring = name.split(separator: ".").dropFirst().last ?? ""
    return byExtension[ending.lowercased()] ?? "application/octet-stream"
  }
}
