internal import AgentKit
internal import Base
internal import Control
internal import Json

/// Prints a call's result. A pipe or a file gets its exact bytes; a terminal gets text with visible control characters.
struct ResultPrinter {
  private let renderer: Renderer
  private let saver: FileSaver?
  /// The terminal's last line has no end yet.
  private var hasOpenLine = false

  init(_ renderer: Renderer, saver: FileSaver? = nil) {
    self.renderer = renderer
    self.saver = saver
  }

  /// Prints the parts as they come, until their end or that of the reader.
  mutating func print(_ stream: CallStream, in session: AgentSession) throws {
    if renderer.isJson { renderer.begin([]) }
    defer { finish() }
    while !renderer.readerGone, let part = try session.wait({ _ in try await stream.next() }) {
      do {
        let part: Payload = try saver?.save(filesOf: part) ?? part
        if renderer.isJson {
          renderer.row(ViewRow(cells: [], json: try part.typedValue(), name: ""))
        } else {
          try write(part.piped)
        }
      } catch {
        throw Self.failure(error, ofCall: stream.callID)
      }
    }
  }

  mutating func print(_ result: CallParts) throws {
    do {
      var result: CallParts = result
      if let saver { result.parts = try result.parts.map(saver.save(filesOf:)) }
      if renderer.isJson { return renderer.show(.record([], try Self.json(of: result), name: "")) }
      defer { finish() }
      for part in result.parts { try write(part.piped) }
    } catch {
      throw Self.failure(error, ofCall: result.callID)
    }
  }

  private static func failure(_ error: any Error, ofCall id: String?) -> any Error {
    (error as? AgentError)?.ofCall(id) ?? error
  }

  /// Streamed text and bytes are joined. A stream with JSON values is an array.
  private static func json(of result: CallParts) throws -> JsonValue {
    let parts = result.parts
    if !result.isStreamed, parts.count == 1 { return try parts[0].typedValue() }
    if parts.contains(where: { $0.kind == .json }) {
      return .object([
        ("type", .string("json")), ("value", .array(try parts.map { try $0.value() })),
      ])
    }
    let data = parts.reduce(into: [UInt8]()) { $0 += $1.data }
    return try Payload(data, kind: parts.allSatisfy { $0.kind == .text } ? .text : .bytes)
      .typedValue()
  }

  private mutating func write(_ data: [UInt8]) throws(AgentError) {
    guard renderer.terminal.isOutputTerminal else { return renderer.out(bytes: data) }
    guard let text = String(validating: data, as: UTF8.self) else {
      throw AgentError(
        .runtime, "output_lost", "the skill has run, but a terminal cannot show its binary result",
        remedy: "Redirect the output to a file or a pipe, or pass -o json.")
    }
    renderer.out(Printable.lines(text))
    if let last = data.last { hasOpenLine = last != .newline }
  }

  private mutating func finish() {
    renderer.end()
    if exchange(&hasOpenLine, with: false) { renderer.out("\n") }
  }
}
