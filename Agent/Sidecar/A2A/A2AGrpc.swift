internal import Base
internal import Codec
internal import FoundationEssentials
internal import Grpc
internal import Http
internal import Json
internal import Loop

/// A2A over gRPC: `lf.a2a.v1.A2AService` of version 1.0, and `a2a.v1.A2AService` of 0.3.
enum A2AGrpc {
  /// A method, and its messages' names in the schema.
  private struct Method {
    var name: String
    var operation: A2AOperation
    var request: String
    var response: String
  }

  private static func method(
    _ operation: A2AOperation, _ request: String, _ response: String, name: String? = nil
  ) -> Method {
    Method(
      name: name ?? operation.rawValue, operation: operation, request: request, response: response)
  }

  private static let hook = "TaskPushNotificationConfig"

  private static let common = [
    method(.send, "SendMessageRequest", "SendMessageResponse"),
    method(.sendStreaming, "SendMessageRequest", "StreamResponse"),
    method(.getTask, "GetTaskRequest", "Task"),
    method(.cancelTask, "CancelTaskRequest", "Task"),
    method(.getHook, "GetTaskPushNotificationConfigRequest", hook),
    method(.deleteHook, "DeleteTaskPushNotificationConfigRequest", "Empty"),
  ]

  private static let current =
    common + [
      method(.listTasks, "ListTasksRequest", "ListTasksResponse"),
      method(.subscribe, "SubscribeToTaskRequest", "StreamResponse"),
      method(.createHook, hook, hook),
      method(
        .listHooks, "ListTaskPushNotificationConfigsRequest",
        "ListTaskPushNotificationConfigsResponse"),
      method(.extendedCard, "GetExtendedAgentCardRequest", "Empty"),
    ]

  private static let earlier =
    common + [
      method(
        .subscribe, "TaskSubscriptionRequest", "StreamResponse", name: "TaskSubscription"),
      method(.createHook, "CreateTaskPushNotificationConfigRequest", hook),
      method(
        .listHooks, "ListTaskPushNotificationConfigRequest",
        "ListTaskPushNotificationConfigResponse", name: "ListTaskPushNotificationConfig"),
      method(.extendedCard, "GetAgentCardRequest", "Empty", name: "GetAgentCard"),
    ]

  static func register(_ desk: A2ADesk, _ access: PortAccess, on server: GrpcServer) {
    for (package, methods, form) in [
      ("lf.a2a.v1", current, A2AForm.current), ("a2a.v1", earlier, .earlierProto),
    ] {
      for method in methods {
        server.register(
          "/\(package).A2AService/\(method.name)",
          limits: GrpcLimits(messageBytes: Limits.anycastBodyBytes)
        ) { call in
          let authorization = call.metadata("authorization")
          guard let caller = access.caller(of: authorization) else {
            SidecarMetrics.shared.countBridge(.inbound, .unauthenticated)
            call.finish(.unauthenticated, PortAccess.reason(for: authorization))
            return nil
          }
          let made = A2AGrpcCall(
            desk, caller, form, method.operation, request: method.request, response: method.response
          )
          made.begin(call)
          return made
        }
      }
    }
  }
}

/// One call over gRPC.
private final class A2AGrpcCall: GrpcHandler {
  private let desk: A2ADesk
  private let caller: Caller
  private let form: A2AForm
  private let operation: A2AOperation
  private let request: String
  private let response: String
  private var body: [UInt8]?
  private var stream: A2AStream?
  private var timer = TimerID.none
  let owesAnswer = true

  init(
    _ desk: A2ADesk, _ caller: Caller, _ form: A2AForm, _ operation: A2AOperation, request: String,
    response: String
  ) {
    self.desk = desk
    self.caller = caller
    self.form = form
    self.operation = operation
    self.request = request
    self.response = response
  }

  private var schema: A2ASchema { form == .current ? .current : .earlier }

  /// Bounds the time in which the request arrives, as HTTP's callers have it.
  func begin(_ call: GrpcCall) {
    timer = call.loop.schedule(after: .seconds(Int64(Limits.httpBodySeconds))) { [weak call] in
      call?.finish(.deadlineExceeded, "the request took too long to arrive")
    }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard body == nil else { return call.finish(.internal, "the call carries one request") }
    body = unsafe [UInt8](bytes)
  }

  func receiveHalfClose(on call: GrpcCall) {
    call.loop.cancel(timer)
    guard let body else { return call.finish(.internal, "the call carries one request") }
    do throws(A2AFault) {
      // Browsers tell the page's site: web pages may not act for the agent.
      if call.metadata("origin") != nil { throw A2AFault(.request, "not for web pages") }
      try A2AVersion.check(call.metadata("a2a-version") ?? "")
      let asked = try operation.call(try schema.json(body, as: request), form)
      asked.isStreamed ? follow(asked, call) : answer(asked, call)
    } catch {
      SidecarMetrics.shared.countBridge(.inbound, .error)
      fail(error, call)
    }
  }

  private func answer(_ asked: A2ACall, _ call: GrpcCall) {
    desk.answer(asked, of: caller) { [self] result in
      switch result {
      case .success(let reply):
        call.send(framed(schema.bytes(form.json(reply), as: response)))
        call.finish(.ok)
      case .failure(let fault): fail(fault, call)
      }
    }
  }

  private func follow(_ asked: A2ACall, _ call: GrpcCall) {
    desk.follow(asked, of: caller) { [self] result in
      switch result {
      case .success(let made):
        guard call.isOpen, !call.isFinished else { return made.close() }
        stream = made
        made.onNews = { [weak self, weak call] in
          if let self, let call { send(on: call) }
        }
        send(on: call)
      case .failure(let fault): fail(fault, call)
      }
    }
  }

  private func send(on call: GrpcCall) {
    guard let stream else { return }
    while call.isOpen, !call.isFinished, call.queuedBytes < Limits.connectionQueueBytes,
      let event = stream.next()
    {
      call.send(framed(schema.bytes(form.json(event, of: stream.subject), as: response)))
    }
    guard stream.isOver else { return }
    if let fault = stream.fault { fail(fault, call) } else { call.finish(.ok) }
  }

  func receiveDrained(_ bytes: Int, on call: GrpcCall) { send(on: call) }

  func receiveClosed(on call: GrpcCall) {
    call.loop.cancel(timer)
    stream?.close()
    stream = nil
  }

  /// The status, with google.rpc.Status in the trailers for clients that tell faults apart.
  private func fail(_ fault: A2AFault, _ call: GrpcCall) {
    let names = fault.names
    let text = form == .current ? fault.text : "\(names.earlier): \(fault.text)"
    var status = ByteWriter()
    status.append(field: 1, UInt64(names.grpc.rawValue))
    status.append(field: 2, Array(text.utf8))
    if !names.reason.isEmpty {
      var info = ByteWriter()
      info.append(field: 1, Array(names.reason.utf8))
      info.append(field: 2, Array(A2AFault.domain.utf8))
      var any = ByteWriter()
      any.append(field: 1, Array("type.googleapis.com/google.rpc.ErrorInfo".utf8))
      any.append(field: 2, info.array)
      status.append(field: 3, any.array)
    }
    call.finish(
      names.grpc, text,
      metadata: [("grpc-status-details-bin", Data(status.array).base64EncodedString())])
  }
}
