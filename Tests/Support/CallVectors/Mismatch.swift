/// The place of an expectation that has failed. Swift Testing does not run as Embedded Swift.
struct Mismatch: Error {
  let file: String
  let line: Int
}

func expect(_ holds: Bool, file: String = #fileID, line: Int = #line) throws(Mismatch) {
  if !holds { throw Mismatch(file: file, line: line) }
}

func unwrap<Value>(_ value: Value?, file: String = #fileID, line: Int = #line) throws(Mismatch)
  -> Value
{
  guard let value else { throw Mismatch(file: file, line: line) }
  return value
}
