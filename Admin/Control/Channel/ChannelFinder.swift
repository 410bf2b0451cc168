internal import AdminMessages
internal import Base
internal import Settings

/// The channels that a typed name stands for. `acme/rooms/x` may be a Skytale channel and a SLIM name of both
/// families; under a SLIM name there is a channel for each instance id.
enum ChannelFinder {
  /// Returns the name of a skill's log for `acme/quote`, and any other name as it is.
  static func storedName(_ typed: String) -> String {
    QueueName(typed).map { ChannelName(logOf: $0).description } ?? typed
  }

  /// The one of exactly this name if there is one, else all under it, else the log of the skill of this name. Empty: there
  /// is none. Throws when it may be on a node that does not answer.
  static func find(_ name: String, _ call: Call) throws(Fault) -> [AdminChannel] {
    let link = try call.link()
    let timeout = try call.timeout()
    let isHere = call.parsed.has("--here")
    var silence: Fault?
    do throws(Fault) {
      let exact: AdminChannel = try link.call(
        AdminService.getChannel, AdminChannelRequest(name: name, here: isHere), timeout: timeout)
      return [exact]
    } catch {
      // A SLIM channel under this name may have another owner.
      guard [.notFound, .badChannelName, .unavailable].contains(error.code) else { throw error }
      if error.code == .unavailable { silence = error }
    }
    let page: AdminListChannelsResponse = try link.call(
      AdminService.listChannels, AdminListChannelsRequest(prefix: name, limit: 1000, here: isHere),
      timeout: timeout)
    let found = page.channels.filter { isUnder(name, $0.name) }
    if !found.isEmpty { return found }
    if let silence { throw silence }
    if QueueName(name) != nil {
      do throws(Fault) {
        let log: AdminChannel = try link.call(
          AdminService.getChannel, AdminChannelRequest(name: storedName(name), here: isHere),
          timeout: timeout)
        return [log]
      } catch {
        guard [.notFound, .badChannelName].contains(error.code) else { throw error }
      }
    }
    if let unreachable = page.missing.first {
      throw Fault(
        .unavailable,
        "no channel \(name) on the nodes that answer; \(unreachable.name) does not: \(unreachable.why)"
      )
    }
    return []
  }

  /// The one that is meant. nil: there are several, which were listed. Throws `not_found` for none.
  static func one(_ name: String, _ call: Call) throws(Fault) -> AdminChannel? {
    let found = try find(name, call)
    if found.count > 1 {
      call.renderer.show(.list(ChannelView.columns, found.map(ChannelView.row)))
      call.renderer.note("\(found.count) channels are meant by \(name): name one of them")
      call.outcome = .usage
      return nil
    }
    guard let channel = found.first else {
      throw Fault(
        .notFound,
        "no channel \(name), neither of Skytale nor of SLIM; \(call.again("posthouse channel ls")) lists the stored channels"
      )
    }
    return channel
  }

  /// `acme/rooms/x` is not meant by who types `acme/rooms/xy`; a SLIM channel's name has hashes, and was found by them.
  private static func isUnder(_ typed: String, _ found: String) -> Bool {
    guard found.hasPrefix(typed) else { return true }
    return typed.hasSuffix("/") || typed.hasSuffix(":") || found.dropFirst(typed.count).first == "/"
  }
}
