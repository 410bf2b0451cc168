internal import Base
internal import Http
internal import Json
internal import Loop
internal import Report

/// Tells webhooks what happens to tasks: for each the events in their order, again after a failure. It calls only the servers
/// that the operator has named. Lives on the loop.
final class A2AHookSender: @unchecked Sendable {
  private struct Line {
    var hook: A2AHook
    var number: UInt64
    /// The first one is under way while `isSending`, or waits to be sent again.
    var waiting: [[UInt8]] = []
    var tries = 0
    var isSending = false
  }

  private let allowed: [String]
  private let client: WebClient
  private let loop: EventLoop
  private let log: Log
  private var lines: [String: Line] = [:]
  private var lastLine: UInt64 = 0
  /// Bytes of all events that wait.
  private var bytes = 0

  /// `allowed`: hosts, with a port or without.
  init(_ allowed: [String], _ client: WebClient, _ loop: EventLoop, _ log: Log) {
    self.allowed = allowed.map { $0.lowercased() }
    self.client = client
    self.loop = loop
    self.log = log
  }

  func check(_ hook: A2AHook) throws(A2AFault) {
    guard let address = WebAddress(hook.url) else {
      throw .parameter("url", "is no http:// or https:// address")
    }
    let host = address.host.contains(":") ? "[\(address.host)]" : address.host
    guard allowed.contains(host) || allowed.contains("\(host):\(address.port)") else {
      throw .parameter("url", "the operator of this agent allows no webhooks at \(host)")
    }
  }

  func send(_ events: [A2AEvent], of subject: A2ASubject, to hook: A2AHook) {
    let name = Self.name(hook.id, of: hook.taskID)
    let form = hook.isEarlier ? A2AForm.earlier : .current
    if lines[name] == nil {
      lastLine += 1
      lines[name] = Line(hook: hook, number: lastLine)
    }
    for event in events {
      let body = form.json(event, of: subject).bytes
      lines[name]?.waiting.append(body)
      bytes += body.count
    }
    trim(name)
    goOn(name)
  }

  private static func name(_ id: String, of taskID: String) -> String { taskID + "\n" + id }

  /// Drops the oldest events that there is no room for. The first one may be under way.
  private func trim(_ name: String) {
    guard let line = lines[name] else { return }
    let first = line.isSending ? 1 : 0
    var count = line.waiting.count
    while count > first, count > Limits.a2aHookEvents || bytes > Limits.a2aHookQueueBytes {
      bytes -= lines[name]?.waiting.remove(at: first).count ?? 0
      count -= 1
    }
  }

  /// Sends what waits for a webhook to the address that it has got in place of its old one.
  func replace(_ hook: A2AHook) { lines[Self.name(hook.id, of: hook.taskID)]?.hook = hook }

  /// Sends nothing more to a webhook.
  func forget(_ id: String, of taskID: String) { forget(Self.name(id, of: taskID)) }

  private func forget(_ name: String) {
    bytes -= lines.removeValue(forKey: name)?.waiting.reduce(0) { $0 + $1.count } ?? 0
  }

  private func goOn(_ name: String) {
    guard let line = lines[name], !line.isSending else { return }
    guard let body = line.waiting.first, let address = WebAddress(line.hook.url) else {
      return forget(name)
    }
    lines[name]?.isSending = true
    let hook = line.hook
    let number = line.number
    var headers = [("content-type", "application/a2a+json"), ("a2a-version", "1.0")]
    if !hook.token.isEmpty { headers.append(("x-a2a-notification-token", hook.token)) }
    if !hook.scheme.isEmpty {
      headers.append(("authorization", "\(hook.scheme) \(hook.credentials)"))
    }
    let request = WebRequest(
      "POST", address, headers: headers, body: body, timeout: .seconds(Limits.a2aHookSeconds),
      answerBytes: Limits.webHeadBytes)
    client.call(request) { [self] result in
      let status = (try? result.get())?.status ?? 0
      loop.post { [self] in receive(status, name, number) }
    }
  }

  /// `number`: of the line that has sent; another one may have its name.
  private func receive(_ status: Int, _ name: String, _ number: UInt64) {
    guard var line = lines[name], line.number == number else { return }
    line.tries += 1
    let isDone = (200..<300).contains(status)
    if isDone || line.tries >= Limits.a2aHookTries {
      if !isDone {
        log.warn(
          "a webhook accepts no events", ["task": .of(line.hook.taskID), "status": .of(status)])
      }
      bytes -= line.waiting.removeFirst().count
      line.tries = 0
      line.isSending = false
      lines[name] = line
      return goOn(name)
    }
    lines[name] = line
    loop.schedule(after: .seconds(1 << Int64(line.tries - 1))) { [self] in
      guard lines[name]?.number == number else { return }
      lines[name]?.isSending = false
      goOn(name)
    }
  }
}
