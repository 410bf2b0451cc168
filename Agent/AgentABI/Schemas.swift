internal import AgentKit
internal import JsonSchema

internal import class Report.Lock

/// The compiled schemas that programs hold, by number.
private let schemas = Lock<(last: Int64, open: [Int64: JsonSchema])>((0, [:]))

@_cdecl("posthouse_schema_compile")
public func posthouseSchemaCompile(
  _ schema: UnsafePointer<UInt8>?, _ count: Int,
  _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>, _ outCount: UnsafeMutablePointer<Int>
) -> Int64 {
  func refuse(_ reason: String) -> Int64 {
    outCount.pointee = copy(Array(reason.utf8), to: out)
    return 0
  }
  guard
    let text = String(validating: UnsafeBufferPointer(start: schema, count: count), as: UTF8.self)
  else { return refuse("the schema is not UTF-8") }
  do {
    let compiled = try JsonSchema(text)
    outCount.pointee = copy([], to: out)
    return schemas.withLock { schemas in
      schemas.last += 1
      schemas.open[schemas.last] = compiled
      return schemas.last
    }
  } catch {
    return refuse("\(error)")
  }
}

@_cdecl("posthouse_schema_check")
public func posthouseSchemaCheck(
  _ schema: Int64, _ json: UnsafePointer<UInt8>?, _ count: Int,
  _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>
) -> Int {
  func refuse(at path: String, _ message: String) -> Int {
    copy(Answer(["path": .string(path), "message": .string(message)]).json, to: out)
  }
  guard let compiled = schemas.withLock({ $0.open[schema] }) else {
    return refuse(at: "", "the schema was released, or never compiled")
  }
  guard let violation = compiled.check(Array(UnsafeBufferPointer(start: json, count: count))) else {
    return copy([], to: out)
  }
  return refuse(at: violation.path, violation.description)
}

@_cdecl("posthouse_schema_release")
public func posthouseSchemaRelease(_ schema: Int64) { schemas.withLock { $0.open[schema] = nil } }
