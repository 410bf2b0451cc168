internal import Base
internal import Control
internal import FoundationEssentials
internal import Glibc
internal import Relay

@main struct Program {
  static func main() {
    let code = ControlProgram.run(
      arguments: Array(CommandLine.arguments.dropFirst()),
      environment: ProcessInfo.processInfo.environment, terminal: ProcessTerminal()
    ) { directory throws(Fault) in
      let node = try OfflineNode(data: directory)
      return (node.adminSocket, { node.close() })
    }
    exit(code.rawValue)
  }
}
