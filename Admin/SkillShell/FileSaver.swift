internal import AgentKit
internal import Base
internal import Control
internal import Json
internal import Settings
internal import ShellProcess

/// Saves the files of a result in the directory of `--save`. The worker chooses their names, so no file is replaced.
final class FileSaver {
  static let option: CommandOption = CommandOption(
    "--save", value: "DIR", "Save the files here, and print their paths instead of their data.")

  private let directory: String
  /// The last number tried for each name.
  private var numbers: [String: Int] = [:]
  private var savedCount: Int = 0

  /// Fails without `--save`. A wrong directory is reported before the skill runs.
  init?(_ call: Call) throws(Fault) {
    guard let path = call.parsed.value("--save") else { return nil }
    try UserFiles.prepareDirectory(path)
    directory = path.hasSuffix("/") ? path : path + "/"
  }

  /// Returns the payload with a `path` in place of each file's `data`.
  func save(filesOf payload: Payload) throws -> Payload {
    guard payload.kind == .json else { return payload }
    let countBefore: Int = savedCount
    let value: JsonValue = try payload.value().replacingFileData { ("path", .string(try save($0))) }
    return savedCount == countBefore ? payload : Payload(value.bytes, kind: .json)
  }

  private func save(_ file: CallFile) throws(Fault) -> String {
    guard savedCount < ShellLimits.savedFiles else {
      throw Fault(.outputLost, "the result has more than \(ShellLimits.savedFiles) files")
    }
    savedCount += 1
    let (stem, ending): (String, String) = Self.localName(of: file)
    while true {
      let number: Int = numbers[stem + ending, default: 0] + 1
      numbers[stem + ending] = number
      let path: String = directory + stem + (number > 1 ? "-\(number)" : "") + ending
      if try UserFiles.create(path, file.data) { return path }
    }
  }

  /// Returns a name that has no directory and no control character, and is neither hidden nor like an option.
  static func localName(of file: CallFile) -> (stem: String, ending: String) {
    let last: Substring =
      file.name.unicodeScalars.split { $0 == "/" || $0 == "\\" }.last.map(Substring.init) ?? ""
    let scalars: [String] = last.unicodeScalars.suffix(ShellLimits.fileNameBytes).map(String.init)
    var visible: ArraySlice<String> = scalars.map { Printable.text($0) == $0 ? $0 : "_" }[...]
    while visible.joined().utf8.count > ShellLimits.fileNameBytes { visible.removeFirst() }
    visible = visible.drop { [".", "-", " "].contains($0) }
    if visible.isEmpty { return ("file", ending(for: file.mediaType)) }
    let dot: Int = visible.lastIndex(of: ".") ?? visible.endIndex
    return (visible[..<dot].joined(), visible[dot...].joined())
  }

  private static func ending(for mediaType: String) -> String {
    let usual: [String] = [
      ".png", ".jpg", ".gif", ".webp", ".svg", ".pdf", ".txt", ".csv", ".html", ".json", ".zip",
      ".mp3", ".wav", ".mp4",
    ]
    return (usual + [""]).last { CallFile([], name: "file" + $0).mediaType == mediaType } ?? ""
  }
}
