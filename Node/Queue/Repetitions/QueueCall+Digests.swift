import ChannelMessages

// Handlers pass a call's id on as an idempotency key. So if a key starts a new call with another request than its first one,
// programs see that request's digest behind the id. The queue knows the first request for as long as it has a row with the id.

extension QueueCall {
  /// The digest that belongs to the call's id; 0: none does.
  var laterDigest: UInt64 { firstDigest != 0 && digest != firstDigest ? digest : 0 }

  /// No handler has passed on the id of a request that was refused.
  var firstDigestForSuccessor: UInt64 { firstDigest != 0 || isRefusedUnseen ? firstDigest : digest }
}

extension QueueResponse {
  mutating func state(laterDigest: UInt64) {
    guard laterDigest != 0 else { return }
    digest = laterDigest
    isLaterRequest = true
  }
}
