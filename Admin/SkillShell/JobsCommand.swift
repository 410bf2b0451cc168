internal import AgentKit
internal import Base
internal import Control
internal import Json
internal import Settings

enum JobsCommand: AgentCommand {
  private static let stateNames: String = JobState.allCases.map(\.rawValue).joined(separator: ", ")
  private static let mostJobs: Int = 100_000

  static let form: CommandForm = CommandForm(
    "skill jobs", "List your own calls with a key and their open questions, the newest first.",
    arguments: [CommandArgument("SKILL")],
    options: [
      CommandOption(
        "--state", value: "STATE", "Only jobs in this state, such as asking; may be given again.",
        repeats: true),
      CommandOption("--user", value: "NAME", "Only the jobs of this user."),
      CommandOption("--limit", value: "N", "At most so many jobs. Default: 50."), .answerTimeout,
    ] + AgentSource.options,
    examples: ["posthouse skill jobs refund --state asking"])

  static func perform(_ call: Call) throws {
    let states: Set<JobState> = try states(in: call)
    let skill: String = call.word(0)
    let user: String? = try call.user()
    let limit: Int = Int(try call.number("--limit", in: 1...mostJobs) ?? 50)
    let timeout: Duration = try call.answerTimeout()
    try AgentSession.run(call) { session in
      var jobs: [Job] = []
      var token: String?
      repeat {
        let count: Int = min(limit - jobs.count, Limits.queueJobsOfPage.upperBound)
        let page: JobPage = try session.wait { [token] in
          try await $0.jobs(
            skill, states: states, user: user, limit: count, pageToken: token, wait: timeout)
        }
        jobs += page.jobs
        token = page.nextPageToken
      } while token != nil && jobs.count < limit
      let columns: [Column] = ["KEY", "USER", "STATE", "CREATED", "QUESTION"].map { .left($0) }
      call.renderer.show(
        .list(columns, jobs.map(row), more: jobs.isEmpty ? "No job matches." : nil))
      if token != nil { session.log.write(.info, "There are more jobs: raise --limit.") }
    }
  }

  private static func states(in call: Call) throws(Fault) -> Set<JobState> {
    let named: [JobState?] = call.parsed.values("--state").map(JobState.init)
    if named.contains(nil) { throw Fault(.usage, "--state is one of these: \(stateNames)") }
    return Set(named.compactMap { $0 })
  }

  private static func row(of job: Job) -> ViewRow {
    let created: Int64 = job.createdUnixMilliseconds &* 1_000_000
    return ViewRow(
      cells: [
        job.handle.key, job.handle.user ?? "-", job.status.stateName, Shown.time(created),
        job.status.question?.facts.first?.text ?? "-",
      ], json: job.handle.json(with: job.status.members + [("created", Shown.timeJson(created))]),
      name: job.handle.key)
  }
}
