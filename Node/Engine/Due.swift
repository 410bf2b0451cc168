/// A piece of work that is due at a time.
enum Due {
  case pace(Subscription)
  case stall(Session)
  case hold(Channel)
  case retryWrites
  case quorum
  case retention
  case usage
}
