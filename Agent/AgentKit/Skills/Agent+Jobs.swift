/// The states by which `Agent.jobs` selects.
public enum JobState: String, Sendable, CaseIterable {
  case waiting, delayed, running, asking, succeeded, failed, cancelled
  case deadLetter = "dead_letter"
}

/// A job in a list.
public struct Job: Sendable {
  public let handle: CallHandle
  /// The job's status, which includes its open question.
  public let status: CallStatus
  /// When the relay stored the job, in milliseconds since 1970.
  public let createdUnixMilliseconds: Int64

  /// nil: the relay no longer has the job.
  public var state: JobState? {
    status.question == nil ? JobState(rawValue: status.state.rawValue) : .asking
  }
}

/// One page of jobs, the newest first.
public struct JobPage: Sendable {
  public let jobs: [Job]
  /// nil: no page follows. A page that is not the last may have fewer jobs than its limit.
  public let nextPageToken: String?
}

extension Agent {
  /// Lists the calls with an idempotency key that this agent has made to a skill, and that the relay still stores. Any process
  /// with the agent's name and credential gets the same list.
  /// - Throws: `timeout`; `bad_request`; `unimplemented` from a relay before 0.5.0.
  public func jobs(
    _ skill: String, states: Set<JobState> = [], user: String? = nil, limit: Int = 50,
    pageToken: String? = nil, wait: Duration = .seconds(30)
  ) async throws(AgentError) -> JobPage {
    let selection: JobSelection = JobSelection(
      states: states.map(\.rawValue), limit: limit, pageToken: pageToken ?? "")
    let order: CallOrder = CallOrder(listing: selection, user: user, wait: wait)
    guard case .jobs(let listed, let token) = try await begin(skill, order).next() else {
      throw .agentClosed
    }
    // All requests leave before the first answer is awaited.
    var asked: [(handle: CallHandle, line: CallLine)] = []
    for job in listed {
      let handle: CallHandle = handle(skill, key: job.key, user: job.user)
      asked.append((handle, try await handle.begin(.status, wait: wait)))
    }
    var jobs: [Job] = []
    for (entry, (handle, line)) in zip(listed, asked) {
      guard case .status(let status) = try await line.next() else { throw .agentClosed }
      let job: Job = Job(
        handle: handle, status: status, createdUnixMilliseconds: entry.createdUnixMilliseconds)
      if let state = job.state, states.isEmpty || states.contains(state) { jobs.append(job) }
    }
    return JobPage(jobs: jobs, nextPageToken: token)
  }
}
