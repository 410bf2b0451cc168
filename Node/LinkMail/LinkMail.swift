public import Base
public import Codec
public import Engine

/// A request or answer of one node to another over their link. Sessions are named as the node calls
/// them that has them; channels by a number that the node with the sessions gave them (`channel`),
/// so that no name is sent twice.
///
/// Mail crosses one link at most: a node answers `notOwner` instead of forwarding, and the sender waits for that map. Both ends
/// use the highest version that they share. If the owner's is below `groupVersion`, the session's node refuses requests about
/// MLS groups with `unavailable`.
///
/// When a link has lost its state, the owner closes that peer's proxy sessions. The peer subscribes again behind the last
/// sequence that it has received, and repeats its unanswered publishes. Requests that are unsafe to repeat fail with
/// `unavailable`. A freed channel number is reused only after all other free numbers, when no mail with it is in flight.
public enum LinkMail: Sendable {
  // To the owner of a channel.
  /// A session that will use channels there.
  case opened(SessionID, Principal, SessionKind)
  case channel(UInt32, Family, name: String)
  case request(SessionID, channel: UInt32, SessionRequest)
  case credit(SessionID, bytes: UInt64)
  case closed(SessionID)
  // To the node that has the sessions.
  /// One message for all of these.
  case deliver([SessionID], channel: UInt32, Delivery)
  case event(SessionID, SessionEvent<UInt32>)
  /// Answers `count` publishes with successive tokens, which took successive sequences: none was a
  /// commit, a second copy or refused. Only to a node that speaks version 2.
  case answers(SessionID, channel: UInt32, token: UInt64, sequence: UInt64, count: UInt32)
  /// The node does not own the channel's slot, by a map of that revision: nothing was done.
  case notOwner(SessionID, channel: UInt32, token: UInt64, revision: UInt64)
  // SLIM, between all nodes.
  case live(LinkMessage)
  /// The numbers of sessions of this node that have subscribed to names.
  case interest([SlimInterest])
  /// Asks for `synced`, once the mail before it has taken effect.
  case sync(UInt64)
  case synced(UInt64)
  /// Asks the owner of a SLIM channel whether there is something to replay to a session.
  case slimReplay(SessionID, Family, SlimName)
  /// Answers the session's node: there is something to replay.
  case slimReplayable(SessionID, Family, SlimName)
  /// A part of any other mail, on a slow link.
  case part(MailPart)
}

extension LinkMail {
  /// The first version of the link that reads publishes with a `GroupRequest`.
  public static let groupVersion: UInt32 = 3
  /// The first version that reads a mail in parts.
  public static let partVersion: UInt32 = 4
}

/// A SLIM message for the subscribers of the receiving node.
public struct LinkMessage: Sendable, Equatable {
  public var family: Family
  public var destination: SlimName
  /// True: for one of the subscribers.
  public var isAnycast: Bool
  /// The header is the same as that of the sender's message before.
  public var repeats: Bool
  /// Offset of the hole for the next hop's MAC in `frame`; 0: family A.
  public var hole: UInt32
  /// The input of the next hop's MAC; empty in family A.
  public var hop: [UInt8]
  public var frame: Bytes
  /// The sequence in the archived channel of its destination; 0: it is archived nowhere.
  public var sequence: UInt64
  /// The sender, if it is a session of the receiving node: it gets nothing back.
  public var sender: SessionID?

  public init(
    family: Family, destination: SlimName, isAnycast: Bool, repeats: Bool, hole: UInt32,
    hop: [UInt8], frame: Bytes, sequence: UInt64 = 0, sender: SessionID? = nil
  ) {
    self.family = family
    self.destination = destination
    self.isAnycast = isAnycast
    self.repeats = repeats
    self.hole = hole
    self.hop = hop
    self.frame = frame
    self.sequence = sequence
    self.sender = sender
  }
}
