import Base
import Testing

@testable import Settings

@Suite("Text files as people save them", .timeLimit(.minutes(10))) struct SavedFileTests {
  private func utf16(_ text: String, isBigEndian: Bool) -> [UInt8] {
    text.utf16.flatMap { unit in
      let bytes = [UInt8(unit & 0xff), UInt8(unit >> 8)]
      return isBigEndian ? bytes.reversed() : bytes
    }
  }

  @Test("byte-order marks and UTF-16 read as the text they are")
  func marks() {
    let text = "a = \"ö€😀\"\n"
    let plain = Array(text.utf8)
    for saved in [
      plain, [0xef, 0xbb, 0xbf] + plain, [0xff, 0xfe] + utf16(text, isBigEndian: false),
      [0xfe, 0xff] + utf16(text, isBigEndian: true), utf16(text, isBigEndian: false),
      utf16(text, isBigEndian: true),
    ] { #expect(SavedText.utf8(saved) == plain) }
    #expect(SavedText.utf8([]) == [] && SavedText.utf8([0x61]) == [0x61])
    #expect(SavedText.utf8([0xff, 0xfe, 0x61]) == nil)
    #expect(SavedText.utf8([0xff, 0xfe, 0x00, 0xd8]) == nil, "half a pair")
  }

  @Test(
    "a configuration that TOML does not take gets a sentence with line, cause and cure",
    arguments: [
      ("# x\ngrpc = 127.0.0.1:5000\n", "t:2:", "texts stand in quotes: grpc = \"127.0.0.1:5000\""),
      ("data = “data”\n", "t:1:", "curly quote"), ("data = ‘data’\n", "t:1:", "curly quote"),
      ("data\u{a0}= \"x\"\n", "t:1:", "non-breaking"),
      ("data = \"C:\\Users\\x\"\n", "t:1:", "single quotes"),
      ("data = \"a\"\nloops = 1\ndata = \"b\"\n", "t:3:", "data appears twice"),
      ("data: \"x\"\n", "t:1:", "with =, not with a colon"), ("data =\n", "t:1:", "no value"),
      ("insecure = True\n", "t:1:", "insecure = true"),
      ("cluster.seeds = [10.0.0.1:7400, n2:7400]\n", "t:1:", "texts in a list stand in quotes"),
      ("node_name = n1 # mine\n", "t:1:", "node_name = \"n1\""),
    ])
  func toml(_ text: String, _ place: String, _ cause: String) {
    let fault = #expect(throws: Fault.self) {
      _ = try TomlDocument(Array(text.utf8), name: "t")
    }
    #expect(fault?.code == .badSetting)
    #expect(fault?.detail.hasPrefix(place) == true, "\(fault?.detail ?? "")")
    #expect(fault?.detail.contains(cause) == true, "\(fault?.detail ?? "")")
  }

  @Test("marks, tabs and line ends of Windows change nothing; a path with \\t in it is refused")
  func taken() throws {
    let schema = SettingSchema.node(data: "/d", nodeName: "n")
    for text in [
      "data\t=\t\"/x\"\r\n[log]\r\nlevel = \"warn\"\r\n",
      "data = \"/x\"\r[log]\rlevel = \"WARN\"\r",
    ] {
      for saved in [
        Array(text.utf8), [0xef, 0xbb, 0xbf] + Array(text.utf8),
        [0xff, 0xfe] + utf16(text, isBigEndian: false),
      ] {
        var settings = Settings(schema: schema)
        try settings.apply(toml: saved, path: "t")
        #expect(settings.text("data") == "/x" && settings.text("log.level") == "warn")
      }
    }
    var settings = Settings(schema: schema)
    let fault = #expect(throws: Fault.self) {
      try settings.apply(toml: Array("data = \"C:\\temp\"".utf8), path: "t")
    }
    #expect(fault?.detail.contains("single quotes") == true)
    let latin = #expect(throws: Fault.self) {
      try settings.apply(toml: Array("# K".utf8) + [0xf6] + Array("ln\n".utf8), path: "t")
    }
    #expect(latin?.detail.contains("UTF-8") == true, "\(latin?.detail ?? "")")
  }
}
