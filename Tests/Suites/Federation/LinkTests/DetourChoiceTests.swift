import Base
import Link
import Testing

@Suite("The way to a peer") struct DetourChoiceTests {
  private typealias Way = DetourChoice.Way
  private static let (b, c) = (Way.through(NodeID(2)), Way.through(NodeID(3)))

  /// A choice with a patience of 500 ms, which ticks every 200 ms.
  private struct World {
    var now = Instant.zero
    var choice = DetourChoice(timeout: .milliseconds(500), at: .zero)
    var isFar = false
    var pings: [Way: Int] = [:]

    /// Lets time pass, in which the `open` ways answer. `waits`: TCP delivers the direct ping. Returns the way afterwards.
    @discardableResult mutating func run(_ milliseconds: Int, open: [Way], waits: Bool = false)
      -> Way
    {
      for _ in 0..<milliseconds / 200 {
        now = now + .milliseconds(200)
        if waits { choice.noteWaitingPing(at: now) }
        let ways = choice.tick(at: now, helpers: [NodeID(2), NodeID(3)], isFar: isFar)
        for way in ways { pings[way, default: 0] += 1 }
        for way in open where ways.contains(way) { choice.receiveAnswer(over: way, at: now) }
      }
      return choice.way
    }
  }

  @Test("A peer that answers is pinged directly and no other way") func direct() {
    var world = World()
    #expect(world.run(10_000, open: [Self.b, .direct]) == .direct)
    #expect(world.pings == [.direct: 50] && world.choice.canHelp(at: world.now))
  }

  @Test("An earlier answer that is reported late does not lengthen the silence") func lateReport() {
    var world = World()
    world.run(1_000, open: [.direct])
    world.choice.receiveAnswer(over: .direct, at: .zero)
    #expect(world.choice.canHelp(at: world.now))
  }

  @Test("A cut leads to the first helper that reaches the peer") func cut() {
    var world = World()
    #expect(world.run(1_000, open: [Self.b, Self.c]) == Self.b)
    #expect(!world.choice.canHelp(at: world.now))
    world = World()
    #expect(world.run(1_600, open: [Self.c]) == Self.c)
  }

  @Test("A slow peer of another region gets few trials, and still finds its detour") func budget() {
    var world = World(isFar: true)
    for _ in 0..<60 {
      world.run(800, open: [])
      world.run(200, open: [.direct])
    }
    // A burst of 6 trials and one every 4 s, with three pings each.
    #expect(world.pings[Self.b, default: 0] <= 3 * (6 + 15))
    #expect(world.run(10_000, open: [Self.c]) == Self.c)
    world = World(isFar: true)
    #expect(world.run(1_600, open: [Self.c]) == Self.c)
  }

  @Test("No detour is sought while pings wait at a slow peer, but after a cut") func slowPeer() {
    var world = World()
    for _ in 0..<30 {
      world.run(5_000, open: [], waits: true)
      world.run(200, open: [.direct])
    }
    #expect(Array(world.pings.keys) == [.direct])
    #expect(world.run(1_000, open: [Self.b]) == Self.b)
  }

  @Test("A proxy's acknowledgements do not delay the detour to a quick peer") func proxy() {
    var world = World()
    world.run(10_000, open: [.direct])
    #expect(world.run(1_000, open: [Self.b], waits: true) == Self.b)
  }

  @Test("A late tick starts no search for a peer that has answered") func lateTick() {
    var world = World()
    world.run(200, open: [])
    world.choice.receiveAnswer(over: .direct, at: world.now + .milliseconds(1))
    world.now = world.now + .seconds(3)
    world.run(200, open: [])
    #expect(world.pings == [.direct: 2])
    #expect(world.run(600, open: [Self.b]) == Self.b)
  }

  @Test("A helper that fails is replaced, by the direct way too") func helperFails() {
    var world = World()
    world.run(1_000, open: [Self.b])
    #expect(world.run(1_000, open: [Self.c]) == Self.c)
    #expect(world.run(800, open: [.direct]) == .direct)
  }

  @Test("A peer that stood still keeps its way, whichever answer comes first") func pause() {
    var world = World()
    #expect(world.run(3_000, open: []) == .direct)
    #expect(!world.choice.canHelp(at: world.now))
    for _ in 0..<10 { #expect(world.run(200, open: [Self.b, Self.c, .direct]) == .direct) }
  }

  @Test("A peer that starts anew keeps its way, though a helper connects to it first")
  func restart() {
    var world = World()
    world.run(400, open: [])
    #expect(world.run(200, open: [Self.b]) == .direct)
    for _ in 0..<10 { #expect(world.run(200, open: [Self.b, .direct]) == .direct) }
  }

  @Test("A detour ends after five seconds of direct answers without a gap") func heals() {
    var world = World()
    world.run(1_000, open: [Self.b])
    for _ in 0..<3 {
      #expect(world.run(4_000, open: [Self.b, .direct]) == Self.b)
      world.run(600, open: [Self.b])
    }
    #expect(world.run(5_000, open: [Self.b, .direct]) == Self.b)
    #expect(world.run(200, open: [Self.b, .direct]) == .direct)
  }

  @Test("A peer that is gone loses its detour, is sought rarely, and still found") func gone() {
    var world = World()
    world.run(1_000, open: [Self.b])
    #expect(world.run(11_000, open: []) == .direct)
    world.pings = [:]
    world.run(16_000, open: [])
    #expect(world.pings == [.direct: 80, Self.b: 5, Self.c: 5])
    #expect(world.run(3_800, open: [Self.c]) == Self.c)
  }
}
