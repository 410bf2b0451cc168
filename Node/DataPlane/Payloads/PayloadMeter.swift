import Grpc
import Http
import NodeCore

/// A stream that can hold large payloads: an agent's, or another node's on behalf of an agent.
protocol PayloadStream: AnyObject {
  var call: GrpcCall { get }
  var shard: Shard { get }
  /// Weak; nil: the stream has no large payloads.
  var meter: PayloadMeter? { get set }
  /// The tenant that the payloads count against.
  var payloadTenant: String { get }
  /// The tenant whose queue has got the last large request, if that is another one.
  var calledTenant: String? { get }
  var payloadBytes: PayloadBytes { get }
  /// This node has stopped the stream's large payloads, and `pace` can let them go on.
  var isSlowed: Bool { get }
  /// This node does not read the stream, for whatever reason.
  var isPaused: Bool { get }
  /// Stops or resumes the stream's large payloads. `mayArrive`: it may add to the tenant's incomplete messages.
  func pace(by share: PayloadShare, mayArrive: Bool)
  /// Ends the stream, and drops its payloads.
  func shed(_ fault: Fault)
}

extension PayloadStream {
  /// Follows a change of `payloadBytes`. `hasReceived`: a large frame has come from the client, so the stream is paced.
  func meterPayloads(hasReceived: Bool = false) {
    if meter == nil { meter = shard.payloads.tenant(payloadTenant).add(self) }
    if let meter { meter.tenant.update(meter, hasReceived: hasReceived) }
  }
}

/// Counts one stream against its tenant. `TenantPayloads` holds the meter, and so the stream, until the stream is nearly empty.
final class PayloadMeter {
  /// Fewer bytes are not counted, nor is a smaller change. So small calls take no lock.
  static let stepBytes: Int = 16 << 10

  let stream: any PayloadStream
  let tenant: TenantPayloads
  private(set) var counted = PayloadBytes()
  /// The last time at which the stream had moved another `stepBytes`, or was waiting for this node.
  private(set) var activeAt: Instant
  /// The last time at which it had moved them.
  private(set) var movedAt: Instant
  private var movedBytes: Int
  private var isShed: Bool = false

  init(_ stream: any PayloadStream, of tenant: TenantPayloads, at now: Instant) {
    self.stream = stream
    self.tenant = tenant
    activeAt = now
    movedAt = now
    movedBytes = stream.call.movedBytes
  }

  var isIdle: Bool { counted.total == 0 && !(isOpen && stream.isSlowed) }
  private var isOpen: Bool { stream.call.isOpen && !isShed }

  func measure(at now: Instant) {
    var bytes: PayloadBytes = isOpen ? stream.payloadBytes : PayloadBytes()
    if bytes.total < Self.stepBytes { bytes = PayloadBytes() }
    if bytes.distance(to: counted) >= Self.stepBytes {
      tenant.replace(exchange(&counted, with: bytes), with: bytes)
    }
    if stream.call.movedBytes &- movedBytes >= Self.stepBytes {
      movedBytes = stream.call.movedBytes
      movedAt = now
      activeAt = now
    }
    if stream.isPaused || bytes.leaving == 0 && stream.isSlowed { activeAt = now }
  }

  /// Stops counting a stream that is being closed.
  func noteShed() {
    isShed = true
    tenant.replace(exchange(&counted, with: PayloadBytes()), with: PayloadBytes())
  }
}
