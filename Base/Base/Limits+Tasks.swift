/// Bounds of the tasks that an agent's daemon keeps.
extension Limits {
  /// Bytes of a task's id, printable ASCII; others are refused.
  public static let taskIDBytes = 128
  /// Bytes of a message, or of the artifacts of a task: with what stands around them they fit into the 4 MiB that the Python SDK
  /// takes. Larger: `too_large` for the own agent; a task of a peer that brings more fails with that reason.
  public static let taskContentBytes = (4 << 20) - (128 << 10)
  /// UTF-8 bytes of a task's context and skill together; longer ones are refused.
  public static let taskLabelBytes = 1_024
  /// Bytes of messages that stand in the answer to SendTask; longer ones are left out.
  public static let taskEchoBytes = 64 << 10
  /// Messages that a task keeps, and their bytes: room for the first and the latest. Beyond, the oldest but the first are
  /// forgotten.
  public static let taskMessages = 256
  public static let taskMessagesBytes = (8 << 20) - (256 << 10)
  /// Open tasks, and bytes of all tasks and letters; more: the own agent's are refused, a peer's are not acknowledged, so that
  /// it sends them again later. One peer may have an eighth of either.
  public static let tasksOpen = 10_000
  public static let tasksBytes = 256 << 20
  /// Ended tasks kept, and their bytes, and for how many seconds; beyond, the oldest are forgotten. Those of the last minute stay
  /// unless half of `tasksBytes` is used.
  public static let tasksEnded = 10_000
  public static let tasksEndedBytes = 32 << 20
  public static let tasksEndedSeconds: Int64 = 86_400
  /// Ids of forgotten tasks of peers that are remembered, so that a late copy does not begin the task again; beyond, the oldest
  /// are forgotten.
  public static let taskGraves = 65_536
  /// Seconds that an envelope waits for its peer (default; `offline_queue_ttl`), and a task for an agent that takes it.
  public static let taskLetterSeconds: Int64 = 86_400
  /// Seconds without a report after which an open task fails (default; `silent_task_ttl`).
  public static let taskSilentSeconds: Int64 = 30 * 86_400
  /// Milliseconds until an envelope that nobody acknowledged is sent again: doubled each time, up to the second number.
  public static let taskRetryMilliseconds: Int64 = 2_000
  public static let taskRetryMostMilliseconds: Int64 = 60_000
  /// Bytes that a slow network carries in a millisecond (half a Mbit/s): larger envelopes are waited for as much longer.
  public static let taskRetryBytesPerMillisecond = 64
  /// Times that an envelope is sent to a peer that acknowledges no copies (upstream's daemon); then it counts as delivered.
  public static let taskUpstreamTries = 5
  /// Milliseconds between two requests to connect to a peer with mail or open tasks: doubled each time, up to the second number.
  public static let taskReachMilliseconds: Int64 = 2_000
  public static let taskReachMostMilliseconds: Int64 = 60_000
  /// Envelopes, and bytes of them, that are on their way to one peer; others wait.
  public static let taskLettersUnderWay = 64
  public static let taskBytesUnderWay = 8 << 20
  /// Tasks that a peer is asked about when it comes back; the others' turn is the next time.
  public static let taskQuestions = 1_000
  /// Bytes of tasks that a peer is told within a second when it asks; beyond, it hears nothing, and may ask again.
  public static let taskAnswerBytes = 8 << 20
  /// Envelopes remembered per task of a peer that does not count them; a copy of an older one is taken as new.
  public static let taskEnvelopeIDs = 16
  /// Changes of a task that wait for one subscriber; beyond, it gets the task as it stands.
  public static let taskUpdates = 256
  /// Subscriptions of the own agent; more: `RESOURCE_EXHAUSTED`.
  public static let taskSubscriptions = 50_000
  /// Seconds in which a SendTask whose answer was lost is recognised when it comes again.
  public static let taskResendSeconds: Int64 = 30
  /// Calls to SendTask without a heard answer that are remembered; beyond, the oldest are forgotten.
  public static let taskResends = 1_024
  /// Milliseconds between looks for tasks and envelopes that are too old.
  public static let taskSweepMilliseconds: Int64 = 30_000
  /// Bytes of a stream that are on their way, or wait for a subscriber; beyond, its sender waits. A late subscriber gets as many.
  public static let taskStreamBytes = 4 << 20
  public static let taskStreamBytesUnderWay = 1 << 20
  /// Bytes of a chunk; larger: `too_large`.
  public static let taskChunkBytes = 1 << 20
  /// Streams of one task that its receiver remembers, and streams that the agent sends at a time; further ones are refused.
  public static let taskStreams = 64
  public static let taskSendings = 1_024
  /// Bytes of all streams that wait for subscribers; beyond, their senders wait, and from half of them on, streams are forgotten
  /// that nobody reads. Seconds that those of an ended task are kept otherwise.
  public static let taskStreamsBytes = 64 << 20
  public static let taskStreamRetentionSeconds: Int64 = 600
  /// Seconds that a stream may stand still because nobody reads it, or its peer takes nothing; then it ends as an error.
  public static let taskStreamStillSeconds: Int64 = 60
  /// Seconds that a task stays open whose agent has gone (default; `abandoned_task_ttl`); then it fails.
  public static let taskAloneSeconds: Int64 = 3_600
  /// Milliseconds without a report after which a task that an agent has may be parked: it no longer counts as open.
  public static let taskParkMilliseconds: Int64 = 1_000
  /// Parked tasks, and their bytes; beyond, the oldest fails once it has been silent for so many seconds, and until then no
  /// further task is parked. With `tasksOpen`, two subscriptions for each task stay within `taskSubscriptions`.
  public static let tasksParked = 12_000
  public static let tasksParkedBytes = 128 << 20
  public static let taskEvictSeconds: Int64 = 60
  /// Seconds until a task by skill goes to another worker: while no agent has it (doubled for each move, up to the second
  /// number), and while its worker's daemon is not connected.
  public static let taskUnassignedSeconds: ClosedRange<Int64> = 2...64
  public static let taskUnreachedSeconds: Int64 = 10
  /// Times that a connected worker may leave a task by skill unacknowledged; then the task goes to another one.
  public static let taskUnansweredTries = 4
  /// Workers that one task is given to; it stays with the last one.
  public static let taskAttempts: UInt32 = 32
  /// Seconds between two searches for other workers with a skill, and workers that one search dials.
  public static let taskSearchSeconds: Int64 = 4
  public static let taskSearchWorkers = 16
  /// Seconds that programs have to subscribe again after the daemon's start; then their tasks by skill may move.
  public static let taskResubscribeSeconds: Int64 = 15
  /// Seconds that a connected program keeps its tasks after it has ended its subscription; then others get those without a
  /// report.
  public static let taskDrainSeconds: Int64 = 10
  /// Seconds that skills stay registered after their program has stopped serving.
  public static let taskWithdrawSeconds: Int64 = 2
}
