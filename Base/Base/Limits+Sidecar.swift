extension Limits {
  // MARK: agentanycastd
  /// Bytes of one frame between daemons, and of a message of their agents; larger: the stream or the call ends.
  public static let anycastFrameBytes = 16 << 20
  /// Bytes of frames that have come in part, over all peers; more: the stream that brings them is given up, and its peer sends
  /// again later.
  public static let anycastArrivingBytes = 128 << 20
  /// Bytes of frames that wait for one peer, and streams that carry them at a time; more bytes: the frame is dropped, and sent
  /// again later.
  public static let anycastLeavingBytes = 64 << 20
  public static let anycastStreams = 4
  /// Bytes of an agent's card; a larger one is refused.
  public static let anycastCardBytes = 256 << 10
  /// Cards of peers that are kept; more: those of peers that are gone go first.
  public static let anycastCards = 1_024
  /// Seconds from one byte of a stream to the next, as upstream's daemon waits; longer: the stream is given up.
  public static let anycastFrameSeconds: Int64 = 30
  /// Seconds for a peer to answer with its card; longer: it has none.
  public static let anycastCardSeconds: Int64 = 5
  /// Addresses that are tried for one peer; others are not. Milliseconds from one to the next while none has answered, and
  /// seconds until the peer counts as out of reach.
  public static let anycastAddresses = 16
  public static let anycastDialMilliseconds: Int64 = 250
  public static let anycastDialSeconds: Int64 = 10
  /// Agents on the same machine that a daemon connects to when it starts; others it meets when they are asked for.
  public static let anycastNeighbours = 256
  /// Seconds that a call over HTTP waits for the agent; longer: it is answered with the task as it is. Calls that wait at a time;
  /// more are refused. Tasks that callers can ask for later; beyond, the oldest are not told any more.
  public static let anycastBridgeSeconds: Int64 = 50
  public static let anycastBridgeCalls = 1_000
  public static let anycastBridgeTasks = 10_000
  /// Seconds that the end of the daemon waits for registries to take the agent out; its skills expire there otherwise.
  public static let anycastFarewellSeconds: Int64 = 1
  /// Seconds before a lost bootstrap peer is dialled again: at first, and after many failures.
  public static let anycastRedialSeconds: ClosedRange<Int64> = 1...60
  /// Bytes of a request over HTTP: the largest message, with its files in base64. Larger: 413.
  public static let anycastBodyBytes = 8 << 20
  /// Bytes of a task's events that wait for the slowest of its followers. Beyond, its artifacts are read no further, and a
  /// follower that has not read them after so many seconds is cut off.
  public static let a2aLineBytes = 4 << 20
  public static let a2aStallSeconds: Int64 = 20
  /// Bytes of artifacts in pieces that a task keeps for later callers. An artifact that does not fit reaches its followers only.
  public static let a2aRetainedBytes = taskContentBytes
  /// The same for all tasks together; beyond, the oldest artifacts are forgotten.
  public static let a2aRetainedTotalBytes = 64 << 20
  /// Seconds between two signs of life in a stream without events: proxies and clients give up a silent one.
  public static let a2aSilenceSeconds: Int64 = 15
  /// Webhooks of one task; more are refused. Events that wait for a webhook; beyond, the oldest are dropped. Times that one is
  /// sent, and seconds that its receiver has to answer.
  public static let a2aHooks = 8
  public static let a2aHookEvents = 64
  public static let a2aHookTries = 4
  public static let a2aHookSeconds: Int64 = 10
  /// UTF-8 bytes of a webhook's address, token and credentials together; longer ones are refused.
  public static let a2aHookBytes = 8 << 10
  /// Tasks on a page of ListTasks: when the caller names no number, and at most.
  public static let a2aPage = 50
  public static let a2aMostPage = 100
  /// Seconds that another agent's server has to answer a call; longer: the call fails.
  public static let a2aCallSeconds: Int64 = 60
  /// Milliseconds between questions for news of a task at another agent's server: at first, and at most.
  public static let a2aPollMilliseconds: ClosedRange<Int64> = 50...1_000
  /// Failures in a row after which a task at another agent's server counts as lost.
  public static let a2aPollFailures = 10
  /// Bytes of an answer of another server, and of its head; larger ones are given up.
  public static let webAnswerBytes = 16 << 20
  public static let webHeadBytes = 64 << 10
  // MARK: names of agents
  /// Names that are looked up at a time; more are refused.
  public static let didSearches = 16
  /// Names whose peers are remembered, and seconds for which they are; more names: all are looked up anew.
  public static let didNames = 1_000
  public static let didSeconds: Int64 = 300
  /// Seconds for a web server to answer, and bytes of its document; longer or larger: the name is not found.
  public static let didAnswerSeconds: Int64 = 10
  public static let didDocumentBytes = 1 << 20
  /// Credentials of a card that are checked; others are not shown.
  public static let didCredentials = 32
  /// Bytes of one peer's frames that have come in part: room for the longest frame. More: the stream that brings them is given
  /// up, and the peer sends again later.
  public static let anycastPeerArrivingBytes = 18 << 20
  /// Agents that one search in the hash table leads to; further ones are left alone.
  public static let anycastTableAgents = 20
  /// Seconds that a search waits for agents of the hash table: while nobody is known, and once somebody is.
  public static let anycastTableSeconds: Int64 = 15
  public static let anycastFurtherSeconds: Int64 = 2
  /// Levels of JSON from callers and other agents' servers: data of 30 levels, and what stands around it. Deeper: refused.
  public static let a2aJsonDepth = 40
  /// Values in one such JSON. More are refused: reading them would hold up everybody on the loop.
  public static let a2aJsonValues = 250_000
  /// Bytes of tasks on a page of ListTasks, but for the first one: clients of gRPC take answers of 4 MiB. Beyond, the page ends.
  public static let a2aPageBytes = 3 << 20
  /// Open tasks of all callers, and bytes of their messages: an eighth of all, as for a peer. More are refused.
  public static let a2aOpenTasks = tasksOpen / 8
  public static let a2aOpenBytes = tasksBytes / 8
  /// Bytes of all events that wait for webhooks; beyond, a webhook that gets one more loses its oldest.
  public static let a2aHookQueueBytes = 32 << 20
  /// Seconds between questions for news of a task whose agent waits for somebody.
  public static let a2aIdlePollSeconds: Int64 = 30
  /// Bytes of calls that a proxied MCP server has not read; while there are more, further tasks wait. With the largest call after
  /// them it stays below what `ChildProgram` keeps for a program.
  public static let proxyQueueBytes = 4 << 20
  /// Agents of one search whose addresses are kept; they take the places of others that are not connected.
  public static let anycastFoundPlaces = 64
}
