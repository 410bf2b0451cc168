internal import Base
internal import TaskMessages

/// The programs that take this daemon's tasks, each by the number of its subscription, and the tasks that each one has.
struct AgentPool: Sendable {
  /// A task at its place in the inbox.
  typealias Delivery = (place: UInt64, taskID: String)

  private struct Agent: Sendable {
    /// The skills of its card; empty: it takes any task.
    var skills: Set<String> = []
    /// It finishes what it has, and gets no more.
    var isRetired = false
    /// Open tasks whose `holders` name it.
    var held: Set<String> = []
    /// Assigned tasks that it has not read.
    var unread = Fifo<Delivery>()
    /// `lastTurn` at its latest assignment.
    var turn: UInt64 = 0
  }

  private var agents: [UInt64: Agent] = [:]
  private var lastTurn: UInt64 = 0

  /// Agents that get new tasks.
  var serving: [UInt64] { agents.filter { !$0.value.isRetired }.keys.sorted() }
  var all: Set<UInt64> { Set(agents.keys) }

  mutating func add(_ number: UInt64) { agents[number] = Agent() }

  mutating func setSkills(_ skills: Set<String>, of number: UInt64) {
    agents[number]?.skills = skills
  }

  /// Returns the tasks that the agent had not read.
  mutating func retire(_ number: UInt64) -> [Delivery] {
    let unread = Array(agents[number]?.unread ?? Fifo())
    agents[number]?.isRetired = true
    agents[number]?.unread = Fifo()
    return unread
  }

  /// Returns the tasks that the agent had.
  mutating func remove(_ number: UInt64) -> Set<String> {
    agents.removeValue(forKey: number)?.held ?? []
  }

  /// Chooses the agent for a task: one that has had it, else the least loaded one with the skill, in turn among equals. When no
  /// card names the skill any agent will do, unless the task can go to another worker.
  func choose(for record: TaskRecord) -> UInt64? {
    let serving = serving
    if let holder = serving.first(where: record.holders.contains) { return holder }
    let skill = record.task.targetSkillID
    var able = serving.filter { agents[$0]?.skills.contains(skill) == true }
    if able.isEmpty {
      able = serving.filter { record.attempt == 0 || agents[$0]?.skills.isEmpty == true }
    }
    func load(_ number: UInt64) -> (Int, UInt64) {
      (agents[number]?.held.count ?? 0, agents[number]?.turn ?? 0)
    }
    return able.min { load($0) < load($1) }
  }

  /// Makes these agents the only ones that have the task.
  mutating func setHolders(_ holders: Set<UInt64>, of record: inout TaskRecord) {
    for number in record.holders { agents[number]?.held.remove(record.id) }
    record.holders = holders
    for number in holders { agents[number]?.held.insert(record.id) }
  }

  /// Gives a task of the inbox to one agent, and queues it for reading.
  mutating func assign(_ record: inout TaskRecord, to number: UInt64) {
    setHolders([number], of: &record)
    guard var agent = agents.removeValue(forKey: number) else {
      invariantFailure("agent \(number) has no subscription")
    }
    lastTurn += 1
    agent.turn = lastTurn
    agent.unread.append((record.place, record.id))
    // The queue of an agent that does not read would otherwise keep every canceled task.
    if agent.unread.count > 2 * agent.held.count + 64 {
      agent.unread = Fifo(agent.unread.filter { agent.held.contains($0.taskID) })
    }
    agents[number] = agent
  }

  /// Takes the agent's next unread task, if its place is at most `persistedPlace`. The task may have left the inbox since.
  mutating func next(for number: UInt64, upTo persistedPlace: UInt64) -> Delivery? {
    guard let first = agents[number]?.unread.first, first.place <= persistedPlace else {
      return nil
    }
    return agents[number]?.unread.pop()
  }
}
