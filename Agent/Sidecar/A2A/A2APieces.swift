internal import Base
internal import TaskMessages

/// Artifacts that the agent streams: pieces become events, and stay for those who ask for the task later.
/// They live only in memory, so a stream fails when either daemon stops.
struct A2APieces {
  private struct Arriving {
    var name: String
    var mediaType: String
    var metadata: [String: String]
    var hasBegun = false
    /// The beginning of a letter whose rest comes with the next piece.
    var rest: [UInt8] = []
    /// False from the first piece on that is not UTF-8: its bytes pass as they are.
    var isText: Bool
  }

  private var arriving: [String: Arriving] = [:]
  /// Artifacts that there is room for.
  private(set) var retained: [AnycastArtifact] = []
  private(set) var retainedBytes = 0

  mutating func receive(_ piece: AnycastSubscribeTaskStreamResponse) -> A2AEvent? {
    switch piece.event {
    case .streamStart(let start)?:
      arriving[start.artifactID] = Arriving(
        name: start.artifactName, mediaType: start.mediaType, metadata: start.metadata,
        isText: start.mediaType.hasPrefix("text/"))
      return nil
    case .streamChunk(let chunk)?:
      return event(chunk.artifactID, chunk.data, isLast: chunk.isLast)
    case .streamEnd(let end)?: return event(end.artifactID, [], isLast: true)
    case nil: return nil
    }
  }

  private mutating func event(_ id: String, _ data: [UInt8], isLast: Bool) -> A2AEvent? {
    guard var state = arriving.removeValue(forKey: id) else { return nil }
    var data = state.rest + data
    state.rest = []
    if state.isText, !isLast {
      let whole = data.count - Self.openLetter(data)
      state.rest = Array(data[whole...])
      data.removeSubrange(whole...)
    }
    var part = AnycastPart(mediaType: state.mediaType)
    if !state.hasBegun { part.metadata = state.metadata }
    if state.isText, let text = String(validating: data, as: UTF8.self) {
      part.content = .textPart(AnycastTextPart(text: text))
    } else {
      part.content = .rawPart(AnycastRawPart(data: data + state.rest))
      state.isText = false
      state.rest = []
    }
    let artifact = AnycastArtifact(artifactID: id, name: state.name, parts: [part])
    keep(artifact, continues: state.hasBegun)
    let event = A2AEvent.artifact(artifact, continues: state.hasBegun, isLast: isLast)
    state.hasBegun = true
    if !isLast { arriving[id] = state }
    return event
  }

  /// Keeps an artifact whole or not at all: when a piece finds no room, what came before it goes, and the rest is passed over.
  private mutating func keep(_ artifact: AnycastArtifact, continues: Bool) {
    var known = retained.firstIndex { $0.artifactID == artifact.artifactID }
    if continues, known == nil { return }
    if !continues, let old = known {
      drop(old)
      known = nil
    }
    let size = Self.size(artifact)
    guard retainedBytes + size <= Limits.a2aRetainedBytes else {
      if let known { drop(known) }
      return
    }
    retainedBytes += size
    guard let known else { return retained.append(artifact) }
    // Taken out while it grows: a copy for each piece would take longer and longer.
    let old = retained[known].parts[0].content
    retained[known].parts[0].content = nil
    retained[known].parts[0].content = Self.joined(old, artifact.parts[0].content)
  }

  private mutating func drop(_ index: Int) {
    retainedBytes -= Self.size(retained.remove(at: index))
  }

  private static func size(_ artifact: AnycastArtifact) -> Int {
    switch artifact.parts[0].content {
    case .textPart(let text)?: text.text.utf8.count
    case .rawPart(let raw)?: raw.data.count
    default: 0
    }
  }

  private static func joined(
    _ old: consuming AnycastPart.Content?, _ new: AnycastPart.Content?
  ) -> AnycastPart.Content? {
    switch (consume old, new) {
    case (.textPart(var text)?, .textPart(let more)?):
      text.text += more.text
      return .textPart(text)
    case (.rawPart(var raw)?, .rawPart(let more)?):
      raw.data += more.data
      return .rawPart(raw)
    case (.textPart(let text)?, .rawPart(let more)?):
      return .rawPart(AnycastRawPart(data: Array(text.text.utf8) + more.data))
    default: return new
    }
  }

  mutating func forget() {
    retained = []
    retainedBytes = 0
  }

  /// Bytes at the end that are the beginning of a letter in UTF-8.
  static func openLetter(_ bytes: [UInt8]) -> Int {
    for back in 1...3 where back <= bytes.count {
      let byte = bytes[bytes.count - back]
      if byte & 0xc0 == 0x80 { continue }
      let length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : byte >= 0xc0 ? 2 : 1
      return length > back ? back : 0
    }
    return 0
  }
}
