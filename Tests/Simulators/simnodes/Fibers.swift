import Base
import machine

// All fibers share one thread, and change only where they wait. So the simulator's own classes need no locks.

/// A closure on its way through the machines' C interface.
final class FiberWork {
  fileprivate let body: () -> Void
  init(_ body: @escaping () -> Void) { self.body = body }
  var pointer: UnsafeMutableRawPointer { Unmanaged.passRetained(self).toOpaque() }
}

func runFiber(_ pointer: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
  Unmanaged<FiberWork>.fromOpaque(pointer!).takeRetainedValue().body()
  return nil
}

/// The machine of agents, operators and faults. Nodes have the numbers from 1 on.
let agentMachine: Int32 = 0
let etcdMachine = Int32(MACHINES - 1)

func spawn(on machine: Int32 = agentMachine, _ body: @escaping () -> Void) {
  machine_start(machine, runFiber, FiberWork(body).pointer)
}

func sleep(_ time: Interval) { machine_sleep(time.nanoseconds) }

/// The simulated time since the run began.
var elapsed: Instant { Instant(nanoseconds: machine_elapsed()) }

/// Polls a condition. False: the time is over.
@discardableResult
func poll(_ limit: Interval, every step: Interval = .milliseconds(20), _ holds: () -> Bool) -> Bool
{
  let end = machine_elapsed() + limit.nanoseconds
  while !holds() {
    if machine_elapsed() > end { return false }
    sleep(step)
  }
  return true
}

/// Runs the bodies side by side, and returns when all have ended.
func together(_ bodies: [() -> Void]) {
  var left = bodies.count
  for body in bodies {
    spawn {
      body()
      left -= 1
    }
  }
  guard poll(.seconds(3_600), { left == 0 }) else { fatalError("\(left) fibers never end") }
}
