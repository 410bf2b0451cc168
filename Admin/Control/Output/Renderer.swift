internal import Base
internal import Json

/// `-o`.
public enum OutputForm: String, Sendable, CaseIterable { case table, wide, json, jsonl, csv, name }

/// The one place that prints. A command hands over a view, rows or a fault; what they look like is
/// decided here, so that no command can forget a form.
package final class Renderer {
  package let form: OutputForm
  package let terminal: any Terminal
  private let color: Bool
  private let errorColor: Bool
  /// A table or list printed row by row.
  private var streamed: (columns: [Column], rows: Int)?
  private var progressShown = false
  private var csv: CsvTable = CsvTable()
  /// The failure that kept output from arriving; nothing is written after it.
  private(set) var failure: OutputFailure?
  package var readerGone: Bool { failure != nil }
  package var isJson: Bool { form == .json || form == .jsonl }

  init(form: OutputForm, terminal: any Terminal, noColor: Bool) {
    self.form = form
    self.terminal = terminal
    color = terminal.isOutputTerminal && !noColor
    errorColor = terminal.isErrorTerminal && !noColor
  }

  package func out(_ text: String) {
    clearProgress()
    if failure == nil { failure = terminal.put(output: text) }
  }

  package func out(bytes: [UInt8]) {
    if failure == nil { failure = terminal.put(bytes: bytes) }
  }

  /// Finds the failure that kept output from arriving, disks asked; nil when all of it did.
  package func flush() -> OutputFailure? {
    if failure == nil { failure = terminal.syncOutput() }
    return failure
  }

  // MARK: whole results

  package func show(_ view: View) {
    switch view {
    case .list(let columns, let rows, let more):
      showList(columns, rows)
      if let more, [.table, .wide, .csv].contains(form) { note(more) }
    case .record(let fields, let json, let name, let notes):
      switch form {
      case .json: out(json.pretty + "\n")
      case .jsonl: out(json.compact + "\n")
      case .csv: out(csv.lines(of: [json]))
      case .name: out(Printable.text(name) + "\n")
      case .table, .wide: showRecord(fields, notes)
      }
    case .text(let text, let member):
      switch form {
      case .json, .jsonl: out(JsonValue.object([JsonMember(member, .string(text))]).compact + "\n")
      default: out(text.hasSuffix("\n") ? text : text + "\n")
      }
    }
  }

  private func showList(_ columns: [Column], _ rows: [ViewRow]) {
    switch form {
    case .json: out(JsonValue.array(rows.map(\.json)).pretty + "\n")
    case .jsonl: out(rows.reduce(into: "") { $0 += $1.json.compact + "\n" })
    case .csv: out(csv.lines(of: rows.map(\.json)))
    case .name: out(rows.reduce(into: "") { $0 += Printable.text($1.name) + "\n" })
    case .table, .wide:
      let shown = columns.indices.filter { form == .wide || !columns[$0].isWide }
      let cells = rows.map { row in shown.map { Printable.text(row.cells[$0]) } }
      let widths = shown.indices.map { at in
        max(columns[shown[at]].title.count, cells.map { $0[at].count }.max() ?? 0)
      }
      let visible = shown.map { columns[$0] }
      out(
        cells.reduce(into: head(line(visible.map(\.title), visible, widths))) {
          $0 += line($1, visible, widths)
        })
    }
  }

  private func showRecord(_ fields: [Field], _ notes: [Note]) {
    let shown = fields.filter { form == .wide || !$0.isWide }
    let width = shown.map(\.label.count).max() ?? 0
    var text = ""
    for field in shown {
      let label =
        Printable.text(field.label) + ":"
        + String(repeating: " ", count: width - field.label.count + 1)
      text += (color ? "\u{1b}[2m\(label)\u{1b}[0m" : label) + Printable.text(field.text) + "\n"
    }
    if !shown.isEmpty, !notes.isEmpty { text += "\n" }
    for note in notes { text += tinted(Printable.text(note.text), note.tone) + "\n" }
    // In one piece: a reader has all of it, or the command knows that it has not.
    out(text)
  }

  private func tinted(_ text: String, _ tone: Note.Tone) -> String {
    guard color else { return text }
    switch tone {
    case .plain: return text
    case .good: return "\u{1b}[32m\(text)\u{1b}[0m"
    case .bad: return "\u{1b}[31m\(text)\u{1b}[0m"
    }
  }

  private func head(_ line: String) -> String {
    color ? "\u{1b}[1m\(line.dropLast())\u{1b}[0m\n" : line
  }

  private func line(_ cells: [String], _ columns: [Column], _ widths: [Int]) -> String {
    var text = ""
    for (at, cell) in cells.enumerated() {
      let fill = String(repeating: " ", count: max(0, widths[at] - cell.count))
      let last = at == cells.count - 1
      text += columns[at].isRight ? fill + cell : cell + (last ? "" : fill)
      if !last { text += "  " }
    }
    while text.last == " " { text.removeLast() }
    return text + "\n"
  }

  // MARK: row by row

  /// Begins a list whose rows come one at a time.
  package func begin(_ columns: [Column]) {
    streamed = (columns, 0)
    switch form {
    case .table, .wide:
      let visible = columns.filter { form == .wide || !$0.isWide }
      out(head(line(visible.map(\.title), visible, visible.map { max($0.width, $0.title.count) })))
    case .json: out("[")
    case .jsonl, .csv, .name: break
    }
  }

  package func row(_ row: ViewRow) {
    guard let current = streamed else { invariantFailure("a row outside of a list") }
    streamed?.rows += 1
    switch form {
    case .table, .wide:
      let shown = current.columns.indices.filter { form == .wide || !current.columns[$0].isWide }
      let visible = shown.map { current.columns[$0] }
      out(
        line(
          shown.map { Printable.text(row.cells[$0]) }, visible,
          visible.map { max($0.width, $0.title.count) }))
    case .json: out((current.rows == 0 ? "\n  " : ",\n  ") + row.json.compact)
    case .jsonl: out(row.json.compact + "\n")
    case .csv: out(csv.lines(of: [row.json]))
    case .name: out(Printable.text(row.name) + "\n")
    }
  }

  /// Ends the list; safe to call when none was begun, so that a fault in between leaves whole JSON.
  package func end() {
    guard let current = streamed else { return }
    streamed = nil
    if form == .json { out(current.rows == 0 ? "]\n" : "\n]\n") }
  }

  // MARK: beside the results

  /// A line for people, on stderr: results stay clean.
  func note(_ text: String) {
    clearProgress()
    terminal.write(error: Printable.text(text) + "\n")
  }

  /// Returns warnings as the notes of a record. Output for programs has no notes, so there they go to standard error.
  func warnings(_ texts: [String]) -> [Note] {
    if [.table, .wide].contains(form) { return texts.map { Note($0, .bad) } }
    for text in texts { note(text) }
    return []
  }

  /// Nodes whose part of a result is missing, on stderr: with -o json or jsonl as an object of one line.
  func showMissing(_ nodes: [(name: String, why: String)], _ lead: String) {
    guard isJson else {
      for node in nodes { note("\(lead) \(node.name): \(node.why)") }
      return
    }
    clearProgress()
    let list = nodes.map {
      JsonValue.object([JsonMember("node", .string($0.name)), JsonMember("why", .string($0.why))])
    }
    let json = JsonValue.object([JsonMember("missing", .array(list))])
    terminal.write(error: json.compact + "\n")
  }

  /// Shown in place, on a terminal only.
  func progress(_ text: String) {
    guard terminal.isErrorTerminal else { return }
    terminal.write(error: "\r\u{1b}[K" + Printable.text(text))
    progressShown = true
  }

  func clearProgress() {
    guard progressShown else { return }
    progressShown = false
    terminal.write(error: "\r\u{1b}[K")
  }

  func show(_ fault: Fault, command: [String] = []) {
    show(ShownError(fault, remedy: Remedy.text(for: fault, command: command)))
  }

  /// An error, on stderr: with -o json or jsonl as an object of one line.
  func show(_ failure: ShownError) {
    end()
    clearProgress()
    if isJson { return terminal.write(error: failure.json.compact + "\n") }
    let word = errorColor ? "\u{1b}[31merror\u{1b}[0m" : "error"
    var text = "\(word): \(Printable.text("\(failure.message) (\(failure.code))"))\n"
    if let remedy = failure.remedy { text += "  \(Printable.text(remedy))\n" }
    if let id = failure.callID { text += "  call id: \(id)\n" }
    terminal.write(error: text)
  }
}
