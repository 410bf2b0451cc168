import Accounts
import Activity
import DataPlane
import Monitoring
package import NodeCore
import Queue
import TrustMessages

/// The metrics of calls, skills, stuck channels and peer clusters. They are gathered at a scrape, and cost nothing in between.
package final class WorkMetrics: Sendable {
  private let skills = Guarded(SkillRows())
  private let queues: Guarded<QueueScrape> = Guarded(QueueScrape())
  private let sharedScrape: SharedSurvey<Void> = SharedSurvey()
  private let sharedSurvey: SharedSurvey<WorkSurvey> = SharedSurvey()
  private let survey = Guarded(WorkSurvey())
  private let peers = Guarded<[TrustPeer]>([])
  private let checks: CheckMetrics = CheckMetrics()

  package init() {}

  /// Gathers the figures for the next rendering. On loop 0, and so is `done`.
  func refresh(from node: any OperatedNode, _ done: @escaping @Sendable () -> Void) {
    sharedScrape.request(
      { _ in done() }, survey: { [self] reply in gather(from: node) { reply(()) } })
  }

  /// From any thread; `done` runs on loop 0.
  func surveyWork(of node: any OperatedNode, _ done: @escaping @Sendable (WorkSurvey) -> Void) {
    node.loops[0].post { [self] in sharedSurvey.request(done) { WorkSurvey.take(of: node, $0) } }
  }

  private func gather(from node: any OperatedNode, _ done: @escaping @Sendable () -> Void) {
    QueueScrape.take(of: node, labelled: skills.value.labelled) { [self] scrape in
      surveyWork(of: node) { [self] found in
        survey.value = found
        queues.value = scrape
        peers.value = node.tokenHost.peers?.peers ?? []
        skills.change { $0.receive(scrape, at: node.loops[0].now.monotonic) }
        checks.refresh(from: node, work: found, done)
      }
    }
  }

  package func register(in metrics: Metrics) {
    checks.register(in: metrics)
    registerQueues(in: metrics)
    let totals: @Sendable () -> QueueFacts.Totals = { [queues] in queues.value.sum.totals }
    metrics.collect(.counter, "posthouse_call_outcomes_total", "Calls that have ended, by outcome")
    {
      CallOutcome.allCases.map { MetricSample(["outcome": $0.name], Double(totals().outcomes[$0])) }
    }
    metrics.counter("posthouse_call_lost_leases_total", "Attempts whose worker has lost its lease")
    {
      Double(totals().lostLeases)
    }
    metrics.collect(
      .histogram, "posthouse_call_wait_seconds", "Time that attempts have waited for a worker"
    ) {
      [MetricSample([:], durations: totals().waited)]
    }
    metrics.collect(
      .histogram, "posthouse_call_run_seconds", "Time from an attempt's lease to its end"
    ) {
      [MetricSample([:], durations: totals().ran)]
    }
    for cause in SkillDiagnosis.Cause.allCases where cause != .slowHandler {
      metrics.gauge(
        "posthouse_skills_with_problem", "Skills of which posthouse check warns",
        ["cause": cause.rawValue]
      ) {
        [survey] in Double(survey.value.causes[cause] ?? 0)
      }
    }
    metrics.gauge("posthouse_channels_stuck", "Channels of which posthouse check warns") {
      [survey] in
      Double(survey.value.problems.count(of: .channels))
    }
    registerSkills(in: metrics)
    registerPeers(in: metrics)
  }

  private func registerQueues(in metrics: Metrics) {
    func gauge(_ name: String, _ help: String, _ read: @escaping @Sendable (QueueScrape) -> Int) {
      metrics.gauge(name, help) { [queues] in Double(read(queues.value)) }
    }
    gauge("posthouse_queues", "Queues of skills that this node owns") { $0.census.skills }
    gauge("posthouse_queue_lanes", "Regional lanes of queues that this node owns") {
      $0.census.lanes
    }
    gauge("posthouse_queues_loaded", "Queues and lanes in memory") { $0.census.loaded }
    gauge("posthouse_queue_workers", "Workers at those queues") { $0.sum.workers }
    gauge("posthouse_queue_waiting_calls", "Calls that wait for a worker") { $0.sum.waiting }
    gauge("posthouse_queue_running_calls", "Calls that a worker has") { $0.sum.running }
    gauge("posthouse_queue_asking_calls", "Calls that wait for an answer") { $0.sum.asking }
    gauge("posthouse_queue_failed_jobs", "Failed jobs that can be retried, without dead letters") {
      $0.sum.failedJobs
    }
    gauge("posthouse_queue_dead_letters", "Calls that are stored after their last attempt") {
      $0.sum.dead
    }
    metrics.gauge(
      "posthouse_queue_oldest_waiting_seconds",
      "The greatest age of a call that is next for a worker"
    ) { [queues] in
      Double(queues.value.sum.oldestWaitingMilliseconds) / 1_000
    }
    func counter(
      _ name: String, _ help: String, _ read: @escaping @Sendable (QueueFacts.Totals) -> Int
    ) {
      metrics.counter(name, help) { [queues] in Double(read(queues.value.sum.totals)) }
    }
    counter("posthouse_calls_submitted_total", "Calls that queues have accepted") { $0.submitted }
    counter("posthouse_calls_completed_total", "Calls that a worker has answered") { $0.completed }
    counter(
      "posthouse_calls_failed_total", "Calls that expired, were cancelled or became dead letters"
    ) { $0.failed }
    counter("posthouse_call_retries_total", "Attempts that ended without a result and are repeated")
    { $0.retries }
  }

  private func registerSkills(in metrics: Metrics) {
    func collect(
      _ kind: Metrics.Kind, _ name: String, _ help: String,
      _ read: @escaping @Sendable (SkillRows.Row) -> [MetricSample]
    ) {
      metrics.collect(kind, name, help, isConfidential: true) { [skills] in
        skills.value.rows.flatMap(read)
      }
    }
    func number(
      _ kind: Metrics.Kind, _ name: String, _ help: String,
      _ read: @escaping @Sendable (QueueFacts) -> Int
    ) {
      collect(kind, name, help) { [MetricSample(["skill": $0.name], Double(read($0.facts)))] }
    }
    number(
      .counter, "posthouse_skill_submitted_total", "Calls that the skill's queues have accepted"
    ) { $0.totals.submitted }
    number(.counter, "posthouse_skill_retries_total", "The skill's attempts that are repeated") {
      $0.totals.retries
    }
    number(.gauge, "posthouse_skill_workers", "Healthy workers at the skill's main queue") {
      $0.workers
    }
    number(.gauge, "posthouse_skill_slots", "Calls that the skill's workers accept at a time") {
      $0.slots
    }
    number(.gauge, "posthouse_skill_waiting_calls", "The skill's calls that wait for a worker") {
      $0.waiting
    }
    number(.gauge, "posthouse_skill_running_calls", "The skill's calls that a worker has") {
      $0.running
    }
    number(.gauge, "posthouse_skill_asking_calls", "The skill's calls that wait for an answer") {
      $0.asking
    }
    number(.gauge, "posthouse_skill_dead_letters", "The skill's dead letters") { $0.dead }
    number(
      .gauge, "posthouse_skill_failed_jobs",
      "The skill's failed jobs that can be retried, without dead letters"
    ) { $0.failedJobs }
    number(
      .gauge, "posthouse_skill_set_aside_workers",
      "Workers that are set aside, counted in each queue and lane"
    ) { $0.setAsideWorkers }
    number(.gauge, "posthouse_skill_paused", "1 while the skill's queue is paused") {
      $0.pausedQueues
    }
    collect(
      .counter, "posthouse_skill_calls_total", "The skill's calls that have ended, by outcome"
    ) { row in
      CallOutcome.allCases.map {
        MetricSample(
          ["skill": row.name, "outcome": $0.name], Double(row.facts.totals.outcomes[$0]))
      }
    }
    collect(
      .histogram, "posthouse_skill_wait_seconds",
      "Time that the skill's attempts have waited for a worker"
    ) {
      [MetricSample(["skill": $0.name], durations: $0.facts.totals.waited)]
    }
    collect(.histogram, "posthouse_skill_run_seconds", "Time that the skill's attempts have run") {
      [MetricSample(["skill": $0.name], durations: $0.facts.totals.ran)]
    }
  }

  /// `TrustLimits.peers` bounds the labels.
  private func registerPeers(in metrics: Metrics) {
    for state in ["up", "down", "unknown", "suspended"] {
      metrics.gauge(
        "posthouse_peers", "Peer clusters; 0 except at the node that has their accounts",
        ["state": state]
      ) {
        [peers] in Double(peers.value.count { $0.state == state })
      }
    }
    func gauge(_ name: String, _ help: String, _ read: @escaping @Sendable (TrustPeer) -> Double?) {
      metrics.collect(.gauge, name, help, isConfidential: true) { [peers] in
        peers.value.compactMap { peer in
          read(peer).map { MetricSample(["peer_cluster": peer.card?.name ?? ""], $0) }
        }
      }
    }
    gauge("posthouse_peer_up", "1 while the peer cluster answers") { $0.state == "up" ? 1 : 0 }
    gauge(
      "posthouse_peer_last_contact_timestamp_seconds", "When the peer last answered; 0: unknown"
    ) { Double($0.lastContactUnixNs) / 1e9 }
    gauge("posthouse_peer_clock_skew_seconds", "How far the peer's clock is ahead") {
      $0.clockSkewSeconds.map { Double($0) }
    }
    gauge("posthouse_peer_exported_skills", "Skills exported to the peer") { Double($0.exports) }
    gauge("posthouse_peer_imported_skills", "Skills imported from the peer") { Double($0.imports) }
    gauge("posthouse_peer_guests", "The peer's agents that are signed in here") {
      Double($0.guests)
    }
    gauge("posthouse_peer_messages_today", "Messages of the peer's agents since 00:00 UTC") {
      Double($0.messagesToday)
    }
    gauge("posthouse_peer_today_bytes", "Bytes of the peer's agents since 00:00 UTC") {
      Double($0.bytesToday)
    }
  }
}

extension MetricSample {
  fileprivate init(_ labels: Metrics.Labels, durations: DurationHistogram) {
    self.init(
      labels, bounds: DurationHistogram.boundsMilliseconds.map { $0 * 1_000 },
      counts: durations.counts.map { Int64($0) }, sum: durations.sumMicroseconds, scale: 1e-6)
  }
}
