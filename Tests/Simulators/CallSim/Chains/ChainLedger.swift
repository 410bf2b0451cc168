import Base
package import Seeded

/// The truth about jobs that pass through a chain of skills: each handler reserves something and calls a child, and the last one
/// asks for an approval and then pays.
package final class ChainLedger {
  /// A user's plan for a job.
  enum Plan { case approve, stop, neglect }

  /// One request. Several may follow each other under one key.
  final class Order {
    let number: UInt8
    let key: String
    let user: String
    var plan: Plan
    /// An answer has left the caller.
    var mayBeApproved: Bool = false
    /// The caller has got the outcome.
    var isOver: Bool = false

    init(_ number: UInt8, key: String, user: String, _ plan: Plan) {
      self.number = number
      self.key = key
      self.user = user
      self.plan = plan
    }
  }

  package static let skills: [String] = ["acme/desk", "acme/refund", "acme/bank"]

  package var random: SimRandom
  package private(set) var violation: String?
  package private(set) var attempts: Int = 0
  package var trace: ((String) -> Void)?
  /// The faults are over, and hooks no longer fail.
  package var isCalm: Bool = false
  private(set) var orders: [Order] = []
  /// By call id: the order of the first attempt that had the id, as a service that handlers pass their id to would store it.
  private var ordersOfIDs: [String: UInt8] = [:]
  /// By call id: the reservations that neither a result nor a hook has settled.
  private var reservations: [String: (skill: String, order: UInt8)] = [:]
  /// By order: the id under which it was paid.
  private var payments: [UInt8: String] = [:]

  package init(seed: UInt64) { random = SimRandom(seed: seed) }

  package var orderCount: Int { orders.count }

  /// Describes a reservation that is still held; nil: there is none.
  package var heldReservation: String? {
    reservations.values.map { "\($0.skill) holds a reservation for order \($0.order)" }.min()
  }

  package func violate(_ text: String) { violation = violation ?? text }

  func makeOrder(key: String, user: String, _ plan: Plan) -> Order {
    orders.append(Order(UInt8(orders.count), key: key, user: user, plan))
    return orders[orders.count - 1]
  }

  func noteAttempt(of order: UInt8, id: String, user: String?) {
    attempts += 1
    if ordersOfIDs.updateValue(order, forKey: id) ?? order != order {
      violate("order \(order) runs under the id of another order")
    }
    if user != orders[Int(order)].user { violate("order \(order) loses its user") }
  }

  /// The reservation is in a durable state.
  func reserve(_ id: String, for order: UInt8, at skill: String) {
    reservations[id] = (skill, order)
  }

  func settle(_ id: String) { reservations[id] = nil }

  func pay(_ order: UInt8, id: String, approvedBy user: String?) {
    let known: Order = orders[Int(order)]
    if !known.mayBeApproved || user != known.user {
      violate("order \(order) is paid without its user's approval")
    }
    if payments.updateValue(id, forKey: order) ?? id != id {
      violate("order \(order) is paid twice")
    }
  }

  func isPaid(_ order: UInt8) -> Bool { payments[order] != nil }
}
