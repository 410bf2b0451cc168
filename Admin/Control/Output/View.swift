internal import Activity
internal import Base
internal import Checks
package import Json
internal import Settings

/// A column of a table. `isWide`: shown by `-o wide` only.
package struct Column: Sendable, Equatable {
  var title: String
  var isWide = false
  var isRight = false
  /// Least width in a table that is printed row by row.
  var width = 0
  package static func wide(_ title: String, right: Bool = false, width: Int = 0) -> Column {
    Column(title: title, isWide: true, isRight: right, width: width)
  }
  package static func right(_ title: String, width: Int = 0) -> Column {
    Column(title: title, isRight: true, width: width)
  }
  package static func left(_ title: String, width: Int = 0) -> Column {
    Column(title: title, width: width)
  }
}

/// One thing: its cells (as many as the table has columns), its JSON, and the name `-o name` prints.
package struct ViewRow: Sendable, Equatable {
  var cells: [String]
  var json: JsonValue
  var name: String

  package init(cells: [String], json: JsonValue, name: String) {
    self.cells = cells
    self.json = json
    self.name = name
  }
}

/// The findings of a command, free of any form. The renderer alone gives them one.
package enum View: Sendable, Equatable {
  /// Several of a kind. `more`: there are others, and how to get them.
  case list([Column], [ViewRow], more: String? = nil)
  /// One thing as label and text; labels beginning with `+` are wide. `notes` are for people only.
  case record([Field], JsonValue, name: String, notes: [Note] = [])
  /// A text as it is: help, completion. In JSON: a string member of this name.
  case text(String, member: String)
}

package struct Field: Sendable, Equatable {
  var label: String
  var text: String
  var isWide = false
  package init(_ label: String, _ text: String, wide: Bool = false) {
    self.label = label
    self.text = text
    isWide = wide
  }
}

/// A line below a record: a verdict, a warning, the next command to type.
package struct Note: Sendable, Equatable {
  package enum Tone: Sendable { case plain, good, bad }
  var tone: Tone
  var text: String
  package init(_ text: String, _ tone: Tone = .plain) {
    self.text = text
    self.tone = tone
  }
}

/// How values are written for people.
package enum Shown {
  package static func time(_ unixNanoseconds: Int64) -> String { Readable.time(unixNanoseconds) }
  static func exactTime(_ unixNanoseconds: Int64) -> String { Readable.exactTime(unixNanoseconds) }
  static func size(_ bytes: UInt64) -> String { Readable.size(bytes) }
  static func limit(_ value: UInt64) -> String { value == 0 ? "no limit" : "\(value)" }
  static func limitSize(_ value: UInt64) -> String { value == 0 ? "no limit" : size(value) }
  package static func list(_ texts: [String]) -> String { Readable.list(texts) }
  package static func orDash(_ text: String) -> String { text.isEmpty ? "-" : text }

  /// Quotes a path for a command that the reader is to paste into a shell.
  package static func shellWord(_ text: String) -> String { ShellWord.quote(text) }

  /// `0.4 ms`, `312 ms`, `4.2 s`, `17 min`. A negative time, as from the clocks of two nodes, is shown as 0.
  static func duration(_ nanoseconds: Int64) -> String {
    let milliseconds = nanoseconds / 1_000_000
    func tenths(_ count: Int64) -> String { "\(count / 10).\(count % 10)" }
    return switch milliseconds {
    case ..<10: "\(tenths(max(nanoseconds, 0) / 100_000)) ms"
    case ..<1_000: "\(milliseconds) ms"
    case ..<600_000: "\(tenths(milliseconds / 100)) s"
    default: "\(milliseconds / 60_000) min"
    }
  }

  static func millisecondsJson(_ nanoseconds: Int64) -> JsonValue {
    .unsigned(UInt64(clamping: nanoseconds / 1_000_000))
  }

  /// JSON: RFC 3339 with milliseconds, null for none.
  package static func timeJson(_ unixNanoseconds: Int64) -> JsonValue {
    unixNanoseconds == 0 ? .null : .string(exactTime(unixNanoseconds))
  }
}
