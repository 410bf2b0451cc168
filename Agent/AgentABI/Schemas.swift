internal import AgentKit
internal import JsonSchema
internal import PortWire

internal import class Report.Lock

/// The compiled schemas that programs hold, by number.
private let schemas = Lock<(last: Int64, open: [Int64: JsonSchema])>((0, [:]))

@_cdecl("posthouse_schema_compile")
public func posthouseSchemaCompile(
  _ schema: UnsafePointer<UInt8>?, _ count: Int,
  _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>, _ outCount: UnsafeMutablePointer<Int>
) -> Int64 {
  let reply = SchemaReply.compile(Array(UnsafeBufferPointer(start: schema, count: count)))
  outCount.pointee = copy(reply.reason, to: out)
  guard let compiled = reply.schema else { return 0 }
  return schemas.withLock { schemas in
    schemas.last += 1
    schemas.open[schemas.last] = compiled
    return schemas.last
  }
}

@_cdecl("posthouse_schema_check")
public func posthouseSchemaCheck(
  _ schema: Int64, _ json: UnsafePointer<UInt8>?, _ count: Int,
  _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>
) -> Int {
  let request = Array(UnsafeBufferPointer(start: json, count: count))
  return copy(SchemaReply.check(request, by: schemas.withLock { $0.open[schema] }), to: out)
}

@_cdecl("posthouse_schema_release")
public func posthouseSchemaRelease(_ schema: Int64) { schemas.withLock { $0.open[schema] = nil } }
