/// A frame that the library cannot read.
package struct MalformedFrame: Error {}

/// The fields of a command: text with a NUL between them. A missing field is empty.
struct PortFields {
  private let fields: [String]

  init(_ bytes: Slice<UnsafeRawBufferPointer>) {
    let parts = bytes.isEmpty ? [] : bytes.split(separator: 0, omittingEmptySubsequences: false)
    fields = parts.map { String(decoding: $0, as: UTF8.self) }
  }

  func text(at index: Int) -> String { index < fields.count ? fields[index] : "" }
  func texts(at index: Int) -> [String] { Array(fields.dropFirst(index)) }
  func handle(at index: Int) -> Int64 { number(at: index) }
  func integer(at index: Int) -> Int { Int(clamping: number(at: index)) }
  func time(at index: Int) -> Duration { .milliseconds(number(at: index)) }
  private func number(at index: Int) -> Int64 { Int64(text(at: index)) ?? 0 }

  func flag(at index: Int, default isOn: Bool = false) -> Bool {
    text(at: index).isEmpty ? isOn : text(at: index) != "0"
  }

  func choice<Choice: RawRepresentable<UInt8>>(at index: Int) throws(MalformedFrame) -> Choice {
    guard let choice = Choice(rawValue: UInt8(clamping: integer(at: index))) else {
      throw MalformedFrame()
    }
    return choice
  }
}

/// The fields of one kind of event.
protocol EventFields {
  static var event: PortEvent { get }
  func write(to fields: inout FieldWriter)
}

/// Appends the fields of an event to its frame.
struct FieldWriter {
  /// The version of the interface that the program knows.
  let version: Int
  var bytes: [UInt8] = []
  private var isFirst = true

  init(version: Int) { self.version = version }

  private mutating func beginField() { if !exchange(&isFirst, with: false) { bytes.append(0) } }

  /// A peer's text may have a NUL, which would shift the later fields: it is left out.
  mutating func append(_ text: String) {
    beginField()
    if text.isEmpty { return }
    var text: String = text
    text.withUTF8 { utf8 in
      if utf8.contains(0) { bytes += utf8.filter { $0 != 0 } } else { bytes += utf8 }
    }
  }

  mutating func append(_ flag: Bool) {
    beginField()
    bytes.append(UInt8(ascii: flag ? "1" : "0"))
  }

  mutating func append(_ number: Int) { append(String(number)) }
  mutating func append(_ number: Int64) { append(String(number)) }
  mutating func append(_ time: Duration) { append(Int64(time / .milliseconds(1))) }
  mutating func append(_ choice: some RawRepresentable<UInt8>) { append(Int(choice.rawValue)) }
}
