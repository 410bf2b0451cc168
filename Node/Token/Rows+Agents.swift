public import Base

// Rows of agents and of their key packages. Numbers, texts and bytes as in `Rows.swift`.

extension AgentRecord {
  var rowValue: [UInt8] {
    let marks: UInt8 = (isActive ? 1 : 0) | (details.isPublic ? 2 : 0)
    var w = ByteWriter(capacity: 64 + bytes)
    w.put(rowVersion, marks, generation, created, updated, forgotten)
    for text in [did, details.name, details.endpoint, details.metadata] { w.put(Sized(text)) }
    w.put(UInt32(details.capabilities.count))
    for capability in details.capabilities { w.put(Sized(capability)) }
    return w.array
  }

  /// Behind the version.
  init(id: RecordID, row v: inout ByteReader) throws(ReadError) {
    let marks = try v.byte()
    guard marks < 4 else { throw .malformed }
    self.id = id
    isActive = marks & 1 != 0
    (generation, created, updated, forgotten) = try (v.get(), v.get(), v.get(), v.get())
    did = try v.text()
    details = try AgentDetails(name: v.text(), endpoint: v.text(), metadata: v.text())
    details.isPublic = marks & 2 != 0
    for _ in 0..<(try v.get(UInt32.self)) { details.capabilities.append(try v.text()) }
  }
}

extension KeyPackageRecord {
  var rowValue: [UInt8] {
    wireBytes(rowVersion, state.rawValue, suite, notBefore, notAfter, Sized(message))
  }

  /// Behind the version.
  init(id: KeyPackageID, row v: inout ByteReader) throws(ReadError) {
    guard let state = State(rawValue: try v.byte()) else { throw .malformed }
    self.id = id
    self.state = state
    (suite, notBefore, notAfter, message) = try (v.get(), v.get(), v.get(), v.sized())
    guard message.isEmpty == (state == .used) else { throw .malformed }
  }
}

extension KeyPackageID {
  var bytes: [UInt8] { bigEndianBytes(high) + bigEndianBytes(low) }
}

extension TokenRows {
  /// Keys of all key packages: from the first on, before the second.
  public static let keyPackages = (from: [RowKind.keyPackage], to: [RowKind.keyPackage + 1])

  /// The row of a restored key package, now used: the package may have been given out after the backup was taken. Or that of a
  /// tenant's limits, with its retention paused. nil: the row stays, as a last resort's does, which may be given out again.
  public static func afterRestore(_ stored: Row) -> Row? {
    let row = Row(key: plainKey(stored.key), value: stored.value)
    if row.key.first == RowKind.tenant {
      return pausingRetention(row).map { Row(key: stored.key, value: $0.value) }
    }
    guard case .putKeyPackage(_, _, let package)? = Mutation(row), package.state == .waiting else {
      return nil
    }
    return Row(key: stored.key, value: package.asUsed.rowValue)
  }
}
