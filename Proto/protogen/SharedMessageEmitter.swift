// A message with many fields keeps them in one object, which its copies share until one of them changes. As a plain struct, it
// would move hundreds of bytes and retain a dozen references each time it is passed on.
extension Emitter {
  /// A message with fewer fields is cheaper to copy than to allocate.
  static let leastSharedFields: Int = 40

  /// Writes the members of such a message, which has no oneof.
  func sharedMembers(_ fields: [FieldShape], _ path: [Int32], _ out: inout Source) {
    out.line("@usableFromInline var _storage: Storage")
    for (index, field) in fields.enumerated() {
      out.doc(
        comment(path + [2, Int32(index)], or: "`\(field.node.name)`, field \(field.number)."))
      out.block("@inlinable public var \(field.property): \(field.declaration.type)") { out in
        out.line("get { _storage.\(field.property) }")
        out.block("_modify") { out in
          out.line("_unshare()")
          out.line("yield &_storage.\(field.property)")
        }
      }
    }
    out.line()
    out.line("public init() { self.init(\(fields[0].property): \(fields[0].initialValue)) }")
    out.list("public init(", fields) { "\($0.parameter) = \($0.initialValue)" }
    out.block(")") { out in newStorage("_storage = ", fields, &out) }
    out.line()
    out.block("public mutating func merge(from r: inout WireReader) throws(WireError)") { out in
      out.line("_unshare()")
      out.line("try _storage.merge(from: &r)")
    }
    out.line("public var encodedSize: Int { _storage.encodedSize }")
    out.line("public func encode(into w: inout WireWriter) { _storage.encode(into: &w) }")
    out.line()
    out.block("@usableFromInline mutating func _unshare()") { out in
      out.line("if !isKnownUniquelyReferenced(&_storage) { _storage = _storage.copy() }")
    }
    out.line()
    storage(fields, &out)
  }

  private func storage(_ fields: [FieldShape], _ out: inout Source) {
    out.doc("The fields change only while a single message refers to them.")
    out.block("@usableFromInline final class Storage: Equatable, @unchecked Sendable") { out in
      for field in fields { out.line("@usableFromInline var \(field.parameter)") }
      out.line()
      out.list("@inline(__always) init(", fields) { $0.parameter }
      out.block(")") { out in
        for field in fields { out.line("self.\(field.property) = \(field.property)") }
      }
      out.line()
      out.block("@inline(never) func copy() -> Storage") { out in newStorage("", fields, &out) }
      out.line()
      out.block("@usableFromInline static func == (a: Storage, b: Storage) -> Bool") { out in
        for name in fields.map(\.property) {
          out.line("if a.\(name) != b.\(name) { return false }")
        }
        out.line("return true")
      }
      coding(fields, [], mutation: "", &out)
    }
  }

  private func newStorage(_ prefix: String, _ fields: [FieldShape], _ out: inout Source) {
    out.list(prefix + "Storage(", fields) { "\($0.property): \($0.property)" }
    out.line(")")
  }
}

extension FieldShape {
  fileprivate var parameter: String { "\(property): \(declaration.type)" }
  fileprivate var initialValue: String { declaration.initial ?? "nil" }
}
