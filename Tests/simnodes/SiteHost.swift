import Base
import CallSim
import Calls
import Loop

/// Gives a caller or a worker a loop on its region's site, and streams to the nodes.
final class SiteHost<Program: CallProgram & SendableMetatype>: @unchecked Sendable {
  let program: Program
  let region: Region?
  private var link: SiteStream.Link!
  private var streams: [CallProgram.StreamID: SiteStream] = [:]

  init(_ program: Program, in region: Region?, of world: World) {
    self.program = program
    self.region = region
    spawn(on: region?.site ?? agentMachine) { [self] in
      link = SiteStream.Link(in: region, of: world)
      link.loop.post { [self] in link.startTicks(tick) }
    }
    world.expect("an agent starts") { link != nil }
  }

  /// Has the program act before its next tick. From any fiber.
  func wake() { link.loop.post { [self] in flush() } }

  private func tick() {
    for id in streams.keys.sorted() { streams[id]?.tick() }
    program.receiveTick(at: elapsed)
    flush()
  }

  private func receive(_ event: SiteStream.Event, on id: CallProgram.StreamID) {
    switch event {
    case .opened: program.receiveOpened(id, at: elapsed)
    case .response(let response): program.receive(response, on: id, at: elapsed)
    case .closed: program.receiveClosed(id, at: elapsed)
    }
    flush()
  }

  private func flush() {
    for effect in program.flush(at: elapsed) {
      switch effect {
      case .open(let id, _): streams[id] = SiteStream(over: link) { self.receive($0, on: id) }
      case .close(let id): streams.removeValue(forKey: id)?.close()
      case .send(let id, let requests): streams[id]?.send(requests)
      case .probed, .probeTimedOut: break
      }
    }
  }
}
