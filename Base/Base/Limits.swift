/// Every bound of the node: unit, reason, and what happens when it is hit. Settings may lower or raise
/// those marked "default"; the rest are part of the format or protect the process.
public enum Limits {
  // MARK: names
  /// UTF-8 bytes of a channel name; longer names are refused (`bad_channel_name`).
  public static let channelNameBytes = 256
  /// Slots are the top bits of a channel or tenant id: 4,096.
  public static let slotBits = 12

  // MARK: messages
  /// Bytes of one gRPC message in either direction: tonic's default. Larger: RESOURCE_EXHAUSTED.
  public static let messageBytes = 4 << 20
  /// Levels of embedded messages a decoder follows, as other protobuf runtimes do; deeper: refused.
  public static let protoDepth = 100
  /// Bytes appended to a payload for a Skytale subscriber: the sequence, u64 big-endian.
  public static let suffixBytes = 8
  /// Bytes by which a publish may grow on its way to a Skytale subscriber: the suffix, and longer lengths.
  public static let forwardBytes = 16

  // MARK: HTTP
  /// Bytes of an HTTP/1.1 request head; more: 431 and close.
  public static let http1HeadBytes = 16 << 10
  /// Header fields of one request; more: 431 and close.
  public static let headerFields = 100
  /// Bytes of an HTTP request body on the token API; more: 413 and close.
  public static let httpBodyBytes = 1 << 20
  /// Seconds to receive a whole request head or TLS handshake; then the connection is cut.
  public static let headTimeoutSeconds = 10
  /// Seconds to receive a whole request body over HTTP/2; then the request is refused.
  public static let httpBodySeconds = 60
  /// Seconds a connection to the HTTP port is kept that carries no request. Longer than proxies keep theirs to a server
  /// (nginx and AWS 60, Go's 90, Google's 600), so that they are the ones to close: a request that crosses our close is a
  /// 502 there.
  public static let idleHttpSeconds = 620
  /// The same while more than half of the listener's connections are in use.
  public static let crowdedHttpSeconds = 75
  /// Milliseconds from its opening on in which a connection may send its first request to an HTTP server that drains: a client
  /// that has just connected is answered. Beyond: the connection closes.
  public static let firstRequestMilliseconds: Int64 = 250
  /// Bytes of an `authorization` field; longer ones hold no credential.
  public static let authorizationBytes = 8 << 10
  /// Header list of one HTTP/2 request in bytes (SETTINGS_MAX_HEADER_LIST_SIZE).
  public static let headerListBytes = 16 << 10
  /// Bytes of a `grpc-message` before it is percent-encoded (at most three times as long then); the rest is cut off, so that
  /// the trailers stay below the bound of a client (`headerListBytes` here, 16 KiB in most).
  public static let grpcMessageBytes = 4 << 10
  /// Connections one listener holds open; further ones are closed at once and counted.
  public static let connectionsPerListener = 50_000
  /// Streams one HTTP/2 connection may hold open.
  public static let streamsPerConnection = 1_000
  /// Stream resets a client may cause in a second before the connection is cut (rapid reset).
  public static let resetsPerSecond = 200
  /// Seconds between server keepalive PINGs on an idle HTTP/2 connection, and how long to wait for the answer.
  public static let keepaliveSeconds = 60
  public static let keepaliveTimeoutSeconds = 20
  /// Seconds from SIGTERM or GOAWAY to the end of the last stream.
  public static let drainSeconds = 8

  // MARK: flow
  /// HTTP/2 windows we grant: bytes per stream and per connection.
  public static let streamWindowBytes = 1 << 20
  public static let connectionWindowBytes = 4 << 20
  /// Bytes queued on a connection before its streams stop being filled.
  public static let connectionQueueBytes = 256 << 10
  /// Bytes one shard may have on the way to one session before it must ask for more (credit).
  public static let sessionCreditBytes = 512 << 10
  /// Bytes of recent messages a channel keeps in memory for its cursors (default); beyond: the archive.
  public static let channelTailBytes = 1 << 20
  /// The same while a channel has no cursor: memory that is used again soon stays in the processor's cache.
  public static let unreadTailBytes = 8 << 10
  /// Bytes of tails of one shard in all; over it the least recently used channels drop theirs.
  public static let shardTailBytes = 256 << 20
  /// Bytes of one read from the archive for a cursor.
  public static let archiveReadBytes = 256 << 10
  /// Bytes queued for a subscriber of an unarchived channel; beyond: disconnect.
  public static let unarchivedQueueBytes = 4 << 20
  /// Bytes of publishes a shard holds while the disk is slow; beyond, publishers are paused.
  public static let shardPendingBytes = 64 << 20
  /// Bytes of publishes one stream may have in hand; beyond, the stream is paused.
  public static let sessionPendingBytes = 2 << 20
  /// Messages and bytes of publishes of one stream that go through a channel as one.
  public static let joinedMessages = 256
  public static let joinedBytes = 128 << 10
  /// Seconds publishes are held for disk trouble before the stream ends with UNAVAILABLE.
  public static let publishHoldSeconds = 10
  /// Seconds a subscriber may take no byte before it is disconnected (default; `stall_timeout`).
  public static let stallSeconds = 600

  /// Bytes of answers that may wait for a stream's peer; more: nothing is read from it until they have left.
  public static let replyBytes = 256 << 10
  /// Event loops of a node, each with a shard: a stream keeps a bit for every one in a word.
  public static let loops = 55
  /// Connections in a row that share a loop while it is not busy: messages between a few apps then cross no thread.
  public static let loopBlock = 16

  // MARK: SLIM
  /// Names one stream may be subscribed to; more: its Subscribe is acknowledged as failed.
  public static let slimNamesPerSession = 16_384
  /// Names with subscribers on one loop; more: as above.
  public static let slimNames = 4_000_000
  /// Subscriptions of one stream to the same name.
  public static let slimReferences = 1_024
  /// Bytes that may wait in one SLIM stream's queue; more: the stream ends, or its oldest messages are dropped
  /// (`slim.overflow`).
  public static let slimQueueBytes = 8 << 20
  /// The same for all SLIM streams of a loop together: beyond half of it each may hold an eighth, beyond it a 128th.
  public static let slimQueuesBytes = 1 << 30
  /// Seconds a stream may take no byte while the queues of its loop hold half of `slimQueuesBytes`: then it ends, if it
  /// holds more than each may by then.
  public static let slimStalledSeconds = 10
  /// Bytes one loop may have on their way to another; more: the publishers wait for it. A loop that was stalled
  /// queues all of them at once, so they must fit into a stream's queue with room to spare.
  public static let slimMailBytes = slimQueueBytes / 4
  /// Bytes from all loops to another node, before its link has taken them: less than the link's queue has room for
  /// once it calls itself crowded.
  public static let slimLinkBytes = 16 << 20
  /// Names that one message to another node tells of; more: another message.
  public static let slimInterestNames = 1_000
  /// Milliseconds a Subscribe waits for other nodes to have heard of it; longer: it is acknowledged without them.
  public static let slimSyncMilliseconds: Int64 = 2_000
  /// Messages, and seconds back, that a SLIM app gets again when it subscribes (defaults; `slim.replay`, `slim.replay_window`).
  public static let slimReplayMessages = 100
  public static let slimReplaySeconds = 30
  /// Bytes of a SLIM stream's publishes that wait for others of it to be written; more: the stream is paused.
  public static let slimHeldBytes = 1 << 20
  /// Bytes of publishes to names without a subscriber that a loop keeps when its node has just taken over from another, and
  /// milliseconds it keeps them: apps come back one after the other. More is dropped, and so is all that comes later.
  public static let slimUnclaimedBytes = 4 << 20
  public static let slimReturnMilliseconds: Int64 = 2_000
  /// Seconds after which an archived SLIM channel that nobody publishes to is let go.
  public static let slimIdleSeconds = 120
  /// Archived SLIM channels a shard follows; more: those of a second ago are let go, too.
  public static let slimFollowed = 16_384
  /// Channels of other orgs whose grants one stream remembers; beyond, refusals are forgotten and asked for again,
  /// and a stream that uses so many gets no further one.
  public static let slimGrantsPerSession = 1_000
  /// Seconds that a stream of an app with slim-bindings before 1.0 is left to itself before it is refused: the app
  /// connects again at once, for ever. The first of its address in that time is told at once.
  public static let slimOutdatedSeconds = 10
  /// Addresses of such apps that a loop remembers; beyond, all are forgotten, and told at once again.
  public static let slimOutdatedPeers = 1_000
  /// Bytes of a Link's link_id.
  public static let slimLinkIDBytes = 256
  /// Bytes of a header that is kept for the messages after it; a longer one is judged anew each time.
  public static let slimKnownHeaderBytes = 16 << 10
  /// Header MACs remembered per stream and direction, for headers that do not change.
  public static let slimKnownMacs = 8

  // MARK: archive
  /// The last sequence a subscriber may start at: beyond any channel, far inside 64 bits.
  public static let maxSequence: UInt64 = 1 << 62
  /// Channels that may have lost messages go on at the next multiple of this number: more than a channel has between two
  /// losses.
  public static let lossStride: UInt64 = 1 << 40
  /// Minutes after which restoring the same backup again leads to a later multiple, also when nobody has counted.
  public static let restoreStepMinutes: UInt64 = 10
  /// Days after a restore in which `posthouse check` says since when revocations have to be repeated.
  public static let restoredWarningDays: Int64 = 30
  /// Ended keys, ended tenants and withdrawn grants that a node remembers for others, and for how many days; over it the oldest
  /// are dropped. An older backup brings back keys, tenants and grants that ended before.
  public static let ended = 1 << 20
  public static let endedDays: Int64 = 400
  /// Messages and payload bytes of one record: one commit window may hold as many.
  public static let recordMessages = 1_024
  public static let recordBytes = 4 << 20
  /// Commits in flight per shard: one writes while the next gathers.
  public static let commitsInFlight = 2
  /// Winning commits kept in memory per channel; an older epoch is refused as stale.
  public static let commitsPerChannel = 65_536
  /// Seconds that a Welcome waits for its joiner.
  public static let welcomeRetentionSeconds: Int64 = 7 * 86_400
  /// Key packages that the Welcomes kept for one channel are for, and bytes of those Welcomes. Over it fetched ones go; when
  /// the others alone are more, a commit with Welcomes is refused (`welcomes_full`).
  public static let welcomesPerChannel = 4_096
  public static let welcomeBytesPerChannel = 8 << 20
  /// Joiners that wait for a Welcome of one channel, and seconds that one waits whose call has no deadline; more: `unavailable`,
  /// and `deadline_exceeded`.
  public static let welcomeWaiters = 4_096
  public static let welcomeWaitSeconds: Int64 = 600
  /// Void commits that a channel remembers; a further repair is refused until retention has dropped some.
  public static let voidCommits = 1_024
  /// Recent (producer sequence -> sequence) answers kept per producer; older retries are looked up.
  public static let producerWindow = 4_096
  /// Producers kept in memory per channel.
  public static let producersPerChannel = 1_024
  /// Runs of producer answers kept in memory for a whole channel; over it the oldest are looked up instead.
  public static let producerRunsPerChannel = 65_536
  /// Channels a shard keeps loaded (default); over it the least recently used idle ones are forgotten.
  public static let loadedChannels = 65_536
  /// Bytes of one write set; the rest goes into the next.
  public static let writeSetBytes = 16 << 20
  /// Seconds between looks for messages that a loaded channel should drop (default).
  public static let retentionSeconds = 10
  /// Milliseconds until a failed write is tried again.
  public static let writeRetryMilliseconds = 200
  /// Sequences that a lagging subscriber published itself, as runs kept for no-echo; over it the oldest are forgotten.
  public static let ownRunsPerSubscription = 4_096
  /// Free bytes on the data volume below which new messages are refused (default; `disk.min_free`).
  public static let diskMinFreeBytes = 256 << 20
  /// Free bytes on the data volume without which a store is not opened: RocksDB as Debian builds it ends the process
  /// when it cannot write a new file's first bytes.
  public static let storeOpenBytes = 256 << 10

  // MARK: replay
  /// Seconds back from now in which the oldest commit is looked for (default; `replay.window`).
  public static let replayWindowSeconds = 600
  /// Messages per pace interval, and the interval in milliseconds: the Skytale SDK drops messages beyond 64 in its queue.
  public static let replayBurst = 50
  public static let replayIntervalMilliseconds = 50
  /// Messages a replay may hold: from the oldest commit with at most this many behind it, at least from the newest commit.
  public static let replayMessages = 3_000

  // MARK: tokens
  public static let jwtSeconds = 300
  public static let jwtMaxSeconds = 30 * 86_400
  /// Seconds by which a token may be past its end, or from the future, on a node alone; and on one of a cluster, whose
  /// nodes have clocks of their own and take each other's tokens. Beyond, it is refused with a word on the clocks.
  public static let clockSeconds: Int64 = 5
  public static let clusterClockSeconds: Int64 = 900
  /// Groups of tokens by their ends that are counted per tenant and signing key; over it the first two become one.
  public static let liveTokenGroups = 256
  public static let inviteMaxUses = 10_000
  public static let inviteMaxSeconds = 30 * 86_400
  /// Bytes of a key package or welcome, decoded.
  public static let keyPackageBytes = 64 << 10
  public static let welcomeBytes = 512 << 10
  /// Join requests waiting per channel; more: `conflict`.
  public static let pendingPerChannel = 1_024
  /// Seconds a served join request is hidden from other polls, and seconds after the joiner's last poll until it expires.
  public static let pendingLeaseSeconds = 5
  public static let pendingExpirySeconds = 120
  /// Bytes of a JWT as text; longer ones are refused unread.
  public static let jwtBytes = 4 << 10
  /// UTF-8 bytes of the identity in a join request, and of an API key's label.
  public static let identityBytes = 1_024
  public static let keyLabelBytes = 128
  /// Scopes that a request for a key may name, repeated ones too; more: `bad_request`.
  public static let keyScopes = 64
  /// Seconds a completed or expired join request is still answered for; then it is forgotten.
  public static let joinRetentionSeconds = 600
  /// Bytes of key packages and welcomes kept in memory for joins of one tenant's channels; more: `conflict`.
  public static let joinBytesPerTenant = 64 << 20
  /// Changes of accounts waiting for the disk; more: `unavailable`.
  public static let tokenQueue = 10_000
  /// HTTP calls of one key: a second, and at once. Polls of pending and welcome have the second budget.
  public static let callsPerSecond = 50
  public static let callsBurst = 100
  public static let pollsPerSecond = 1_000
  public static let pollsBurst = 2_000
  /// Failed authentications of one peer address: a second, and at once; more: `rate_limited` in place of `unauthorized`.
  public static let failuresPerSecond = 5
  public static let failuresBurst = 50
  /// Peer addresses whose failures are counted; over it the counts start anew.
  public static let failurePeers = 65_536
  /// Rows of one list answer, and days of one usage answer.
  public static let listRows = 1_000
  public static let usageDays = 366
  /// Keys, open invites and channels of one tenant; more: `conflict`.
  public static let keysPerTenant = 1_000
  public static let invitesPerTenant = 100_000
  public static let channelsPerTenant = 1_000_000

  // MARK: agents of a tenant
  /// Agents that a tenant has registered; more: `conflict`. Their DIDs have at most `identityBytes`.
  public static let agentsPerTenant = 10_000
  /// UTF-8 bytes of an agent's name, endpoint and capabilities, the number of these, and bytes of its metadata as JSON;
  /// more: `bad_request`.
  public static let agentNameBytes = 256
  public static let agentEndpointBytes = 2_048
  public static let agentCapabilityBytes = 128
  public static let agentCapabilities = 64
  public static let agentMetadataBytes = 4_096
  /// Agents of one list answer: as many of the largest fit into a call between nodes.
  public static let agentRows = 200
  /// Bytes of agents and their key packages kept in memory for one tenant; more: `conflict`.
  public static let agentBytesPerTenant = 64 << 20
  /// Key packages that wait for takers, per agent; more: `conflict`.
  public static let keyPackagesPerAgent = 1_000
  /// An agent with fewer key packages should upload more.
  public static let keyPackagesLow = 10
  /// Seconds from the first to the last of a key package's lifetime; longer ones are refused. Packages are not given out in
  /// the last minute.
  public static let keyPackageSeconds: UInt64 = 366 * 86_400
  public static let keyPackageLeftSeconds: UInt64 = 60
  /// Used key packages remembered per agent, so that no package comes twice; over the bound the oldest are forgotten, and
  /// packages as old as those are refused from then on.
  public static let usedKeyPackages = 4_096
  /// Key packages of one agent that its own tenant takes: a second, and at once; and another tenant: seconds for each, and
  /// at once. More: `rate_limited`.
  public static let keyPackageClaimsPerSecond = 10
  public static let keyPackageClaimBurst = 200
  public static let strangerTakeSeconds: Int64 = 10
  public static let strangerClaimBurst = 20
  /// Tenants whose takes of one agent's packages are counted; over the bound the counts start anew.
  public static let keyPackageTakers = 1_024
  /// Seconds between looks for key packages that have expired.
  public static let keyPackageLookSeconds: Int64 = 3_600

  // MARK: cluster
  /// Nodes in a ring map, and copies of a slot counting its owner's; maps with more are refused.
  public static let ringNodes = 1_024
  public static let ringReplicas = 7
  /// Bits of slot numbers that a ring map may have; nodes use `slotBits`.
  public static let ringSlotBits = 4...16
  /// UTF-8 bytes of a node's name, zone and region; longer ones are refused.
  public static let nodeLabelBytes = 63
  /// The largest weight of a node; 0 takes no slots.
  public static let nodeWeight = 10_000
  /// Earlier layouts kept for `ring history` and `ring revert`; the oldest goes.
  public static let ringHistory = 16

  // MARK: metadata
  /// Keys, and the bytes of one; a transaction beyond is refused. etcd has no such bounds on keys.
  public static let metadataKeys = 65_536
  public static let metadataKeyBytes = 512
  /// Operations and compares of one transaction (etcd: 128), and bytes that it writes (etcd: 1.5 MiB).
  public static let metadataOperations = 128
  public static let metadataWriteBytes = 1 << 20
  /// Bytes of entries in one answer; the rest is asked for next.
  public static let metadataAnswerBytes = 3 << 20
  /// Changes remembered for watches, and bytes of them; older ones are forgotten.
  public static let metadataHistory = 10_000
  public static let metadataHistoryBytes = 32 << 20
  public static let metadataWatches = 10_000
  public static let metadataLeases = 10_000
  /// Seconds of the longest lease.
  public static let leaseSeconds = 86_400
  /// Requests that wait for the disk; more: `unavailable`.
  public static let metadataQueue = 1_024
  /// Milliseconds until a lease's end that could not be written is tried again.
  public static let metadataRetryMilliseconds: Int64 = 1_000

  // MARK: links
  /// Messages, and bytes of them, that wait for a node to confirm them; more: publishers wait, then `unavailable`.
  public static let linkQueueItems = 262_144
  public static let linkQueueBytes = 64 << 20
  /// Milliseconds after the last word of a node until requests that wait for it end with `unavailable`; no less than
  /// `linkSilenceMilliseconds`.
  public static let linkTimeoutMilliseconds: Int64 = 10_000
  /// Milliseconds before a node is called again, the first time and at most; doubled each time.
  public static let linkFirstRetryMilliseconds: Int64 = 50
  public static let linkLastRetryMilliseconds: Int64 = 2_000
  /// Milliseconds in which a new connection between nodes has to name its node; longer: it is closed.
  public static let linkGreetingMilliseconds: Int64 = 5_000
  /// Nodes that one process has had links to, itself counted; more are not linked until it starts anew.
  public static let links = 125
  /// Channels that one node names to another; more: their link begins anew.
  public static let linkChannels = 4 << 20
  /// Sessions of one node that use channels of another; further ones end with `unavailable`.
  public static let linkSessions = 1 << 20
  /// Sessions that one frame with a message is for; more: a second frame.
  public static let linkDeliverSessions = 1_024
  /// Bytes of mail after which a frame with several is full; one that is longer goes alone.
  public static let linkBatchBytes = 48 << 10
  /// Answers that one word stands for; more: a second.
  public static let linkAnswers: UInt32 = 4_096
  /// Answers that nobody waits for, and messages to confirm, that leave at once when there are so many; fewer wait for so many
  /// milliseconds.
  public static let linkQuietAnswers: UInt32 = 1_024
  public static let linkConfirmItems: UInt64 = 1_024
  public static let linkDueMilliseconds: Int64 = 5
  /// Bytes of a link's frame besides the message in it; a longer frame ends the connection.
  public static let linkHeadBytes = 64 << 10
  /// Bytes handed to a link's connection and not on the socket; further messages wait, not encoded yet.
  public static let linkOutputBytes = 4 << 20
  /// Bytes of TLS records that a link's connection hands the socket at once.
  public static let linkSendBytes = 128 << 10
  /// Bytes of a link's HTTP/2 window: as much may be under way in one round trip.
  public static let linkWindowBytes = 8 << 20
  /// Milliseconds without a word after which a link's connection is given up; every eighth of it something is said.
  public static let linkSilenceMilliseconds: Int64 = 8_000
  /// UTF-8 bytes of a fault's name, and of its detail, as nodes tell each other; longer ones break the link.
  public static let faultTextBytes = 4_096

  // MARK: calls between nodes
  /// Bytes of one request or answer; a larger one ends the call. A record has up to `recordBytes` of payload, and goes whole.
  public static let clusterCallBytes = 8 << 20
  /// Calls under way to one node; more: `unavailable` at once.
  public static let clusterCalls = 4_096
  /// Calls in a row that a node leaves unanswered until its connection is made anew.
  public static let clusterSilentCalls = 3
  /// Milliseconds after which a node asks the host of the metadata for news again, and between tries to join.
  public static let clusterSyncMilliseconds: Int64 = 1_000
  /// Milliseconds a call about the ring may take.
  public static let clusterCallMilliseconds: Int64 = 5_000
  /// Archives that a node reads for operators of other nodes, in turn; a further one is refused as `unavailable`.
  public static let verifyRuns = 8
  /// Findings in one answer about such a run; the others come with the next.
  public static let verifyFindings = 1_000
  /// Seconds after which a run that nobody asks about ends.
  public static let verifyTimeoutSeconds: Int64 = 20
  /// Seconds a node without a map and without seeds waits for others that know it before it founds a cluster; on one machine
  /// milliseconds, which are longer than a round of calls to the host of the metadata.
  public static let clusterFoundSeconds: Int64 = 3
  public static let clusterFoundLocalMilliseconds: Int64 = 1_500
  /// Milliseconds that a starting node waits for other nodes to say what they know of its data directory; then it goes by those
  /// that answered.
  public static let clusterProofMilliseconds: Int64 = 1_000
  /// Nodes that a node shows its data directory to each second, in turn; more when it is doubted.
  public static let clusterWitnesses = 3
  public static let clusterDoubtWitnesses = 16
  /// Channels, and tenants, that are named when the slots of a lost disk are given up; further ones are left out.
  public static let lostNames = 10_000
  /// Seconds between writes of how far the databases of other nodes have come.
  public static let clusterKnownSeconds = 10
  /// Nodes of a cluster that are remembered, the forgotten ones counted; further ones are refused.
  public static let clusterRelays = 2_048
  /// Bytes of one node's record as others keep it; a larger one is refused.
  public static let clusterRelayBytes = 4_096

  // MARK: registry
  /// UTF-8 bytes of a peer_id, of a relay id, of names, skill ids and parts of tags, and of descriptions; longer:
  /// `too_large`.
  public static let registryPeerIDBytes = 256
  public static let relayIDBytes = 256
  public static let registryNameBytes = 256
  public static let registryTextBytes = 4_096
  /// Skills of one agent and tags of one skill; more: `too_large`.
  public static let registrySkills = 256
  public static let registryTags = 32
  /// Bytes of one registration as it is kept; more: `too_large`.
  public static let registryRecordBytes = 64 << 10
  /// Seconds an agent is kept after its last word (default; `registry.ttl`): upstream's.
  public static let registryTTLSeconds = 30
  /// Agents of this relay, and of all others together (defaults); more: `registry_full`, and refused and counted.
  public static let registryEntries = 1_000_000
  public static let registryForeignEntries = 4_000_000
  /// Tombstones kept; beyond, the oldest are forgotten early, and relays that missed them pull anew.
  public static let registryTombstones = 2_000_000
  /// Seconds a tombstone is kept: twice the longest partition expected (default; `registry.tombstone_life`).
  public static let tombstoneSeconds = 86_400
  /// Seconds after which an origin nobody has heard of is hidden (default; `federation.origin_timeout`).
  public static let originTimeoutSeconds = 90
  /// Relays that records may come from, and entries of one peer's vector. When it is reached, an origin without records
  /// gives way; when all have records, those of further ones are refused, counted and logged. Longer vectors: `too_large`.
  public static let registryOrigins = 4_096
  /// Origins without records that give way within a second; new origins that need more places wait for the next.
  public static let registryEvictions = 64
  /// How far ahead of this node's clock a counter may be; beyond: the record is refused, nobody could outbid it.
  public static let registryLeadSeconds = 86_400
  /// Seconds between marks in the store that this relay lives.
  public static let registryAliveSeconds = 60
  /// Entries ended or forgotten in one step of the clock; the rest waits for the next.
  public static let registryTickEntries = 20_000
  /// Agents of one answer: when none are asked for, and at most. Upstream's.
  public static let discoverDefault = 100
  public static let discoverMost = 1_000
  /// Bytes of registrations in a page of a list, but for its first one: as much as is written as JSON in a few milliseconds.
  /// A page with more ends early.
  public static let registryPageBytes = 1 << 20
  /// Entries one discovery looks at; the next one goes on behind them.
  public static let discoverScan = 65_536
  /// Records and bytes of one page between relays; more follows on the next.
  public static let gossipPageRecords = 2_000
  public static let gossipPageBytes = 1 << 20
  /// Pages of one exchange; the rest comes with the next.
  public static let gossipPages = 2_000
  /// Seconds one call between relays may take; then the exchange is over.
  public static let gossipCallSeconds = 10
  /// Entries of one answer that an upstream relay is asked for, and of one push to it.
  public static let upstreamPage = 5_000
  public static let upstreamPushPage = 1_000
  /// Agents an upstream relay is shown: it holds no more of other relays.
  public static let upstreamEntries = 8_192

  // MARK: membership
  /// Members known, the dead counted; further ones are not taken in.
  public static let members = 1_024
  /// UTF-8 bytes of a member's address.
  public static let memberAddressBytes = 255
  /// Bytes of a membership packet: one datagram in any network. Longer ones are refused.
  public static let memberPacketBytes = 1_400
  /// Updates of one packet.
  public static let memberUpdates = 64
  /// The highest incarnation: a higher one was not counted, but made up.
  public static let memberIncarnation: UInt64 = 1 << 48
  public static let memberSeeds = 16
  /// The worst local health: intervals are stretched by one more than it.
  public static let memberHealth = 8
  /// Pings under way for others; more: not made.
  public static let memberErrands = 256
  /// Answers that a round-trip time is taken from.
  public static let roundTripSamples = 16
  /// Seconds a forgotten member is remembered, so that late word of it does not bring it back.
  public static let forgottenSeconds: Int64 = 86_400
  /// Bytes of publishes of one session that another node has not answered; more: the session is read no further.
  public static let farPendingBytes = 4 << 20
  /// Channels of other nodes with a number on one loop before numbers that nobody uses are taken back; eight times as many
  /// in use: further ones end their session.
  public static let farChannels = 1 << 18
  /// Channels of other nodes that one session uses; more: it ends with `unavailable`.
  public static let farChannelsPerSession = 16_384
  /// Bytes of credit for which another node is told at once; less is gathered for so many milliseconds.
  public static let farCreditBytes = 128 << 10
  public static let farCreditMilliseconds: Int64 = 10

  // MARK: certificates of a cluster
  /// Bytes of a file of certificates or of a key; longer ones are refused.
  public static let certificateFileBytes = 1 << 20
  /// Days that certificates are made for: a cluster's authority, a node's, and at most.
  public static let caDays = 3_650
  public static let certificateDays = 365
  public static let certificateMaximumDays = 36_500
  /// Seconds that a certificate holds before it is made, for nodes whose clocks are behind.
  public static let certificateBackdateSeconds: Int64 = 3_600
  /// Days before its end that a certificate is called old; a third of its life when that is shorter.
  public static let certificateWarningDays: Int64 = 30
  /// Names and addresses in one certificate, and bytes of one; more are refused.
  public static let certificateHosts = 64
  public static let certificateHostBytes = 253

  // MARK: libp2p
  /// Bytes of a peer's public key as it stands in messages, and bits of one for RSA; others are refused. The bits are
  /// go-libp2p's.
  public static let p2pKeyBytes = 1_200
  public static let p2pRsaBits = 2_048...8_192
  /// Bytes of one multiaddr, and its parts; longer ones are refused.
  public static let p2pAddressBytes = 1_024
  public static let p2pAddressParts = 16
  /// Bytes of a line that agrees on a protocol, and proposals of a peer for one stream; more: the stream ends.
  public static let p2pLineBytes = 1_024
  public static let p2pProposals = 64
  /// Bytes of what a peer says of itself in a handshake; more: the connection ends.
  public static let p2pHandshakeBytes = 8 << 10
  /// Streams that a peer may have open on one connection; further ones are reset. Ours that it has not taken yet; more are
  /// not opened.
  public static let p2pStreams = 1_000
  public static let p2pStreamsUntaken = 256
  /// Bytes that a stream may get before they are used: the protocol's number.
  public static let p2pWindowBytes = 256 << 10
  /// Bytes that a stream's window grows to when it holds the peer back, and those that all windows of a connection grow by; then
  /// they stay as they are.
  public static let p2pMostWindowBytes = 16 << 20
  public static let p2pGrownBytes = 16 << 20
  /// Bytes that one stream may have waiting for its peer; more are not taken.
  public static let p2pQueueBytes = 512 << 10
  /// Bytes of one data frame: a stream waits no longer for another.
  public static let p2pFrameBytes = 32 << 10
  /// Bytes of answers, resets and windows that wait for a peer; more: the connection ends, as the peer reads nothing.
  public static let p2pControlBytes = 64 << 10
  /// Bytes of one identify message, messages, and addresses and protocols in all; more: the answer is refused.
  public static let p2pIdentifyBytes = 8 << 10
  public static let p2pIdentifyMessages = 10
  public static let p2pIdentifyItems = 1_000
  /// Seconds from the first byte to a connection that is ready, and until both sides of a stream agree on a protocol; longer:
  /// it ends.
  public static let p2pHandshakeSeconds: Int64 = 10
  /// Seconds between pings of a connection; one that is not answered by the next ends it.
  public static let p2pPingSeconds: Int64 = 30
  /// Milliseconds in which changes of what a peer is go out as one message to each other.
  public static let p2pPushMilliseconds: Int64 = 100
  /// Connections that a host has at a time; further ones are closed at once.
  public static let p2pConnections = 10_000
}
