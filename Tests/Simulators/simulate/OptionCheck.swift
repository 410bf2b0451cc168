import AgentKit
import CallSim
import Glibc

/// `simulate options`: compares the stored properties of the SDK's option types with the options that the simulators draw.
enum OptionCheck {
  static func run() {
    let offered = offeredOptions
    let drawn = Set(SimOption.allCases).subtracting(SimOption.situations)
    let known = Set(drawn.map(\.rawValue) + SimOption.ofChains).union(SimOption.exemptions.keys)
    for name in offered.subtracting(known).sorted() {
      print(
        "no simulator draws the option \(name): add it to Tests/Simulators/CallSim/SimOption.swift")
    }
    for name in known.subtracting(offered).sorted() {
      print(
        "the SDK has no option \(name): remove it from Tests/Simulators/CallSim/SimOption.swift")
    }
    if offered != known { exit(1) }
    print("options: \(drawn.count) are drawn, \(SimOption.exemptions.count) are exempt")
  }

  private static var offeredOptions: Set<String> {
    let values: [Any] = [CallOptions(), CallOrder(CallOptions(), .collect), ServeOptions()]
    let properties = values.flatMap { Mirror(reflecting: $0).children.compactMap(\.label) }
    let modes = (0...UInt8.max).compactMap(CallOrder.Mode.init).map { "\($0)" }
    let purposes = sequence(first: .start, next: purpose(after:)).map { "\($0)" }
    // The first three hold other options, and the last two are what a plain call has.
    return Set(properties + modes + purposes)
      .subtracting(["options", "mode", "purpose", "collect", "start"])
  }

  /// The compiler requires a case for each purpose.
  private static func purpose(after purpose: CallOrder.Purpose) -> CallOrder.Purpose? {
    switch purpose {
    case .start: .follow
    case .follow: .status
    case .status: .cancel
    case .cancel: .erase
    case .erase: .answer
    case .answer: .list
    case .list: nil
    }
  }
}
