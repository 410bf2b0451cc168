internal import Base
internal import Settings

enum ErrorsLookup: Command {
  static let form = CommandForm(
    "errors lookup", "Explain an error code and what to do.",
    arguments: [CommandArgument("CODE")],
    examples: ["posthouse errors lookup dead_letter"])

  static func run(_ call: Call) throws(Fault) {
    let text = call.word(0)
    guard let row = CatalogueRow.all.first(where: { $0.code == text }) else {
      let near = Suggestion.nearest(to: text, in: CatalogueRow.all.map(\.code))
      throw Fault(.notFound, "no error code \(text)" + (near.map { "; did you mean \($0)?" } ?? ""))
    }
    call.renderer.show(
      .record(
        [
          Field("Code", row.code), Field("What", row.what), Field("Do", row.advice),
          Field("Retriable", row.isRetriable ? "yes" : "no"),
          Field("gRPC status", CatalogueRow.cell(row.grpc)),
          Field("HTTP status", CatalogueRow.cell(row.http)),
          Field("Exit code", CatalogueRow.cell(row.exit)),
        ], row.json, name: row.code))
  }
}
