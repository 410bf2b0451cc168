import FoundationEssentials
import NodeCore
import Settings

/// The reader finds the settings that this process's command would get at a start. Each call reads their files, but the costly
/// parsing is repeated only after a change. The arguments and the environment of a process stay the same.
final class NextSettings: Sendable {
  private struct Inputs: Equatable, Sendable {
    let hostName: String
    /// The versions show a file that cannot be read, and an edit that was undone during the parsing.
    let versions: [String?]
    let contents: [[UInt8]?]
  }

  private let arguments: [String]
  private let configuration: String?
  private let data: String
  /// A start may read these files. `Settings.file` names the first that it has read.
  private let files: [String]
  private let latest: Guarded<(inputs: Inputs, node: NodeSettings)?> = Guarded(nil)

  init(arguments: [String], atStart settings: Settings) {
    let layer: String = ClusterLayer.path(in: settings.text("data"))
    self.arguments = arguments
    configuration = settings.file
    data = settings.text("data")
    files = [settings.file == layer ? nil : settings.file, NodeStart.standardConfig, layer]
      .compactMap(\.self)
  }

  /// The call blocks.
  func read() throws(Fault) -> NodeSettings {
    let inputs: Inputs = Inputs(
      hostName: SettingSchema.standardNodeName(), versions: files.map(fileVersion),
      contents: files.map { readFile($0, limit: TomlDocument.maximumBytes + 1) })
    if let known = latest.value, known.inputs == inputs { return known.node }
    let start: NodeStart = try NodeStart.read(
      arguments: arguments, environment: ProcessInfo.processInfo.environment)
    guard case .run(let node, let layers) = start else {
      throw Fault(.usage, "the command starts no node")
    }
    // A start skips the default configuration if it cannot read the file.
    let hasOnlyLayer: Bool = layers.file == ClusterLayer.path(in: node.data)
    if let configuration, layers.file != configuration, layers.file == nil || hasOnlyLayer {
      throw Fault(.badSetting, "configuration \(configuration) cannot be read")
    }
    // The result is kept only if it stems from the files in `inputs`.
    let firstReadable: String? = inputs.contents.firstIndex { $0 != nil }.map { files[$0] }
    if node.data == data, layers.file == firstReadable { latest.value = (inputs, node) }
    return node
  }
}
