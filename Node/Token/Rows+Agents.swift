public import Base

// Rows of agents and of their key packages. Numbers, texts and bytes as in `Rows.swift`.

extension AgentRecord {
  var rowValue: [UInt8] {
    var w = ByteWriter(capacity: 64 + bytes)
    w.append(rowVersion)
    w.append(UInt8((isActive ? 1 : 0) | (details.isPublic ? 2 : 0)))
    w.append(bigEndian: generation)
    w.append(bigEndian: created.nanoseconds)
    w.append(bigEndian: updated.nanoseconds)
    w.append(bigEndian: forgotten)
    for text in [did, details.name, details.endpoint, details.metadata] {
      w.append(sized: Array(text.utf8))
    }
    w.append(bigEndian: UInt32(details.capabilities.count))
    for capability in details.capabilities { w.append(sized: Array(capability.utf8)) }
    return w.array
  }

  /// Behind the version.
  init(id: RecordID, row v: inout ByteReader) throws(ReadError) {
    let marks = try v.byte()
    guard marks < 4 else { throw .malformed }
    self.id = id
    isActive = marks & 1 != 0
    generation = try v.bigEndian()
    created = Instant(nanoseconds: try v.bigEndian())
    updated = Instant(nanoseconds: try v.bigEndian())
    forgotten = try v.bigEndian()
    did = try v.text()
    details = AgentDetails(name: try v.text(), endpoint: try v.text(), metadata: try v.text())
    details.isPublic = marks & 2 != 0
    let count: UInt32 = try v.bigEndian()
    for _ in 0..<count { details.capabilities.append(try v.text()) }
  }
}

extension KeyPackageRecord {
  var rowValue: [UInt8] {
    var w = ByteWriter(capacity: 32 + message.count)
    w.append(rowVersion)
    w.append(state.rawValue)
    w.append(bigEndian: suite)
    w.append(bigEndian: notBefore)
    w.append(bigEndian: notAfter)
    w.append(sized: message)
    return w.array
  }

  /// Behind the version.
  init(id: KeyPackageID, row v: inout ByteReader) throws(ReadError) {
    guard let state = State(rawValue: try v.byte()) else { throw .malformed }
    self.id = id
    self.state = state
    suite = try v.bigEndian()
    notBefore = try v.bigEndian()
    notAfter = try v.bigEndian()
    message = try v.sized()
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
  public static func afterRestore(_ row: Row) -> Row? {
    if row.key.first == RowKind.tenant { return pausingRetention(row) }
    guard case .putKeyPackage(_, _, let package)? = Mutation(row), package.state == .waiting else {
      return nil
    }
    return Row(key: row.key, value: package.asUsed.rowValue)
  }
}
