import Testing

@testable import Base

@Suite("Collections after a burst")
struct CapacityTests {
  @Test("A Fifo and a DueHeap keep their order, and give back their buffers")
  func drained() {
    var fifo = Fifo(Array(0..<20_000))
    var heap = DueHeap<Int>()
    for number in 0..<5_000 { heap.set(.zero, number) }
    #expect((0..<19_990).allSatisfy { fifo.pop() == $0 })
    #expect((0..<4_990).allSatisfy { heap.take(.zero) == $0 })
    #expect(fifo.storage.capacity < 5_000)
    #expect(heap.heap.capacity < 3_000)
  }
}
