internal import Base
internal import Checks
internal import Json
internal import Settings

/// All that can be asked about the health of a node and its cluster, a line each. Ends with 1 when one of them is bad.
enum HealthCheck: Command {
  static let form = CommandForm(
    "check",
    "Check a node and its cluster for problems. Each problem comes with advice. "
      + "The exit code is 1 if a line is bad. The table has one line for each cause, and -o wide adds its "
      + "consequences. A node that does not answer is awaited for 3 seconds.",
    options: [CheckWait.option],
    examples: ["posthouse check", "posthouse check --wait 10m", "posthouse check -o json"])

  static func run(_ call: Call) throws(Fault) {
    var lines = try CheckWait.lines(call) { () throws(Fault) in try Health.ask(call).judge() }
    if let line = FormerCAHolders.checkLine(call) { lines.append(line) }
    let columns: [Column] = [.left("CHECK"), .left("RESULT"), .left("FOUND"), .left("DO")]
    call.renderer.show(
      .list(
        columns,
        (call.renderer.form == .table ? lines.byCause : lines).map { line in
          let advice = line.advice.hasPrefix("posthouse ") ? call.again(line.advice) : line.advice
          return ViewRow(
            cells: [line.check, line.grade.rawValue, line.text, Shown.orDash(advice)],
            json: .object([
              JsonMember("check", .string(line.check)),
              JsonMember("result", .string(line.grade.rawValue)),
              JsonMember("found", .string(line.text)), JsonMember("do", .string(advice)),
              JsonMember("nodes", .strings(line.nodes)),
              JsonMember("causes", .strings(line.causes)),
            ]), name: line.check)
        }))
    if lines.contains(where: { $0.grade == .bad }) { call.outcome = .failed }
  }
}
