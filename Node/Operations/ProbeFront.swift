import ControlPlane
package import Http
import NodeCore

/// Serves `probes.listen`, which is open before the node is in its cluster, and has no route that accepts a credential.
package final class ProbeFront: HttpHandler, @unchecked Sendable {
  private unowned let node: any OperatedNode

  package init(node: any OperatedNode) { self.node = node }

  package func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    // This listener opens first: the node is not ready before the others are open.
    let isOpen = !node.context.publicAddresses.value.admin.isEmpty
    if let reasons = node.probe(request.path) {
      let isEarly = reasons.isEmpty && !isOpen && request.path != "/livez"
      return HttpFront.answerProbe(request, responder, isEarly ? ["starting"] : reasons)
    }
    guard request.path == "/metrics", node.settings.probes.servesMetrics else {
      let text = "this port serves probes, and /metrics with probes.metrics = true"
      return responder.respond(.refusal(404, code: FaultCode.notFound.rawValue, text))
    }
    guard isOpen else { return HttpFront.answerProbe(request, responder, ["starting"]) }
    if HttpFront.isRead(request, responder) {
      node.sendMetrics(responder, withNames: node.settings.probes.servesNames)
    }
  }
}

extension OperatedNode {
  /// Returns the reasons why the probe at this path fails; nil: the path is no probe.
  func probe(_ path: String) -> [String]? {
    switch path {
    case "/livez": []
    case "/readyz": readiness.reasons
    case "/readyz/reads": readiness.reasons(forWrites: false)
    case "/startupz":
      readiness.isStarting
        ? readiness.reasons : (cluster?.startup.probe()).map { ["catching up: \($0)"] } ?? []
    default: nil
    }
  }
}
