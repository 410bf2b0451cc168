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

  var rowValue: [UInt8] { wireBytes(rowVersion, org, invite, refusal) }
}
