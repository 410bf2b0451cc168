internal import AgentBase
internal import Base
internal import CallClient
internal import ModuleHost
internal import PortWire

/// The open ports by number. A port carries frames between a program and one hub.
final class ModulePorts {
  /// Gathers a hub's events for the host. SAFETY: one thread at a time enters the module.
  private final class Outlet: @unchecked Sendable {
    /// nil: the port is closed, and events are dropped.
    var writer: EventWriter?
  }

  private var ports: [UInt32: (hub: SkillHub, outlet: Outlet, version: Int)] = [:]
  private var lastNumber: UInt32 = 0

  /// `version`: of the interface that the program knows.
  func open(_ context: SkillContext, version: Int) -> (number: UInt32, hub: SkillHub) {
    lastNumber += 1
    let outlet = Outlet()
    outlet.writer = EventWriter(version: version)
    let hub = SkillHub(context) { handle, event in
      outlet.writer?.add(event, for: handle)
    } endBatch: { [lastNumber] in
      guard let frames = outlet.writer?.take(), !frames.isEmpty else { return }
      TurnOutput.shared.add(.events, id: lastNumber, frames)
    }
    ports[lastNumber] = (hub, outlet, version)
    return (lastNumber, hub)
  }

  func close(_ number: UInt32) { ports.removeValue(forKey: number)?.outlet.writer = nil }

  func hub(of number: UInt32) -> SkillHub? { ports[number]?.hub }

  /// A batch with a malformed frame is dropped whole, as by `posthouse_port_send`.
  func send(_ frames: UnsafeRawBufferPointer, to number: UInt32) {
    guard let port = ports[number], var commands = try? CommandReader.read(frames) else { return }
    if MemoryBudget.requests.isUsedUp { refusePieces(in: &commands, port.outlet) }
    port.hub.send(commands)
  }

  /// Fails each call, and gives back each lease, for whose next piece there is no memory. The hub ignores its later commands.
  private func refusePieces(in commands: inout CommandReader.Batch, _ outlet: Outlet) {
    for index in commands.indices {
      let handle: Int64 = commands[index].handle
      let budget: MemoryBudget = handle > 0 ? .requests : .results
      guard case .add = commands[index].command, budget.isUsedUp else { continue }
      commands[index].command = .end(after: .zero)
      outlet.writer?.add(.failed(budget.refusal), for: handle)
    }
  }

  func health(of number: UInt32) -> [UInt8] {
    ports[number].map { EventWriter.frames(of: $0.hub.health, version: $0.version) } ?? []
  }

  func notePause(_ pause: Interval) {
    for port in ports.values { port.hub.notePause(pause, remedy: HostProcess.current.pauseRemedy) }
  }
}
