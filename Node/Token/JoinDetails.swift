internal import Base

/// What a join request's own row has no fields for. Stored in a row behind it; a node that does not know that row takes a refused
/// request for an expired one.
struct JoinDetails: Equatable {
  /// The name of the joiner's tenant; empty: not recorded.
  var org = ""
  /// The invite that the request spent.
  var invite: RecordID?
  /// Why an admin refused the request, whose status is `expired` then.
  var refusal: String?

  var rowValue: [UInt8] {
    var w = ByteWriter()
    w.append(rowVersion)
    w.append(countedUTF8: org)
    w.append(optional: invite?.value)
    w.append(optional: refusal)
    return w.array
  }
}

extension JoinDetails {
  init(_ v: inout ByteReader) throws(ReadError) {
    let org = try v.word()
    let invite: UInt64? = try v.optionalInteger()
    self.init(org: org, invite: invite.map { RecordID($0) }, refusal: try v.optionalWord())
  }
}
