import Json
import Testing

@testable import Control

@Suite(.timeLimit(.minutes(10))) struct CsvTests {
  private func lines(_ rows: [JsonMember]...) -> String {
    var table: CsvTable = CsvTable()
    return table.lines(of: rows.map { .object($0) })
  }

  @Test(
    "A name that a spreadsheet would evaluate gets an apostrophe",
    arguments: [
      "=1+1", "+1", "-1", "@peer", "007", "1e5", "TRUE", "may-1", "2027-01-01", "'a", "＝1",
    ])
  func marked(_ name: String) {
    #expect(lines([("name", .string(name))]) == "name\r\n'\(name)\r\n")
  }

  @Test(
    "No name leaves its field",
    arguments: [
      ("market-1", "market-1"), ("a,\"\u{301}b", "\"a,\"\"\u{301}b\""), ("a;=1", "\"a;'=1\""),
      ("\t=1", "'\\u{9}=1"), ("\r\n=1", "'\\u{d}\\u{a}=1"), (" =1", "\"' =1\""),
    ])
  func quoted(_ name: String, _ field: String) {
    #expect(lines([("name", .string(name))]) == "name\r\n\(field)\r\n")
  }

  @Test("Numbers and days keep their type, and every member has a column")
  func columns() {
    let text: String = lines(
      [("day", .string("2027-01-01")), ("n", .integer(-7))],
      [("n", .null), ("list", .strings(["a"]))])
    #expect(text == "day,n,list\r\n2027-01-01,-7,\r\n,,\"[\"\"a\"\"]\"\r\n")
  }
}
