internal import Base
internal import Settings

enum ErrorsList: Command {
  static let form = CommandForm(
    "errors ls", "List every error code.",
    examples: ["posthouse errors ls"])

  static func run(_ call: Call) throws(Fault) {
    let columns: [Column] = [
      .left("CODE"), .right("GRPC"), .right("HTTP"), .right("EXIT"), .left("RETRY"), .left("WHAT"),
      .wide("DO"),
    ]
    let rows = CatalogueRow.all.map { row in
      let numbers = [row.grpc, row.http, row.exit].map(CatalogueRow.cell)
      return ViewRow(
        cells: [row.code] + numbers + [row.isRetriable ? "yes" : "no", row.what, row.advice],
        json: row.json, name: row.code)
    }
    call.renderer.show(.list(columns, rows))
  }
}
