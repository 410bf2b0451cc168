internal import AgentKit
internal import PortWire

// AgentKit for other languages. `include/posthouse.h` documents every function, method and frame.

@_cdecl("posthouse_version")
public func posthouseVersion() -> Int32 { interfaceVersion }

@_cdecl("posthouse_call")
public func posthouseCall(
  _ method: UnsafePointer<CChar>, _ json: UnsafePointer<CChar>, _ data: UnsafePointer<UInt8>?,
  _ count: Int
) -> Int64 {
  let method = String(cString: method)
  let json = String(cString: json)
  let bytes = data.map { Array(UnsafeBufferPointer(start: $0, count: count)) } ?? []
  return Calls.shared.begin(method, json, bytes)
}

@_cdecl("posthouse_wait")
public func posthouseWait(
  _ ticket: Int64, _ milliseconds: Int32, _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>,
  _ count: UnsafeMutablePointer<Int>
) -> Int32 {
  guard let answer = Calls.shared.wait(ticket, milliseconds) else { return 0 }
  count.pointee = copy(answer.bytes, to: out)
  return answer.isFault ? 2 : 1
}

@_cdecl("posthouse_post")
public func posthousePost(
  _ channel: Int64, _ data: UnsafePointer<UInt8>?, _ count: Int, _ synced: Int32
) -> Int64 {
  let bytes = data.map { Array(UnsafeBufferPointer(start: $0, count: count)) } ?? []
  return Calls.shared.post(channel, bytes, synced != 0 ? .synced : .written)
}

@_cdecl("posthouse_places")
public func posthousePlaces(
  _ tickets: UnsafePointer<Int64>, _ count: Int32, _ places: UnsafeMutablePointer<Int64>
) -> Int32 {
  Int32(
    Calls.shared.takePlaces(UnsafeBufferPointer(start: tickets, count: Int(count)), places))
}

@_cdecl("posthouse_messages")
public func posthouseMessages(_ channel: Int64, _ most: Int32) -> Int64 {
  Calls.shared.messages(channel, Int(most), acknowledges: true)
}

@_cdecl("posthouse_take")
public func posthouseTake(_ channel: Int64, _ most: Int32) -> Int64 {
  Calls.shared.messages(channel, Int(most), acknowledges: false)
}

@_cdecl("posthouse_take_with_members")
public func posthouseTakeWithMembers(_ channel: Int64, _ most: Int32) -> Int64 {
  Calls.shared.messages(channel, Int(most), acknowledges: false, withMembers: true)
}

@_cdecl("posthouse_read")
public func posthouseRead(_ channel: Int64, _ count: Int32) {
  Calls.shared.read(channel, Int(count))
}

@_cdecl("posthouse_port_send")
public func posthousePortSend(_ port: Int32, _ frames: UnsafePointer<UInt8>?, _ count: Int) -> Int32
{
  SkillPort.find(port)?.send(UnsafeRawBufferPointer(start: frames, count: count)) == true ? 0 : -1
}

@_cdecl("posthouse_port_take")
public func posthousePortTake(
  _ port: Int32, _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>
) -> Int {
  copy(joining: SkillPort.find(port)?.take() ?? [], to: out)
}

@_cdecl("posthouse_port_health")
public func posthousePortHealth(
  _ port: Int32, _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>
) -> Int {
  copy(SkillPort.find(port)?.health() ?? [], to: out)
}

@_cdecl("posthouse_port_begin")
public func posthousePortBegin(_ port: Int32, _ lease: Int64) -> Int32 {
  SkillPort.find(port) != nil && LeaseClaim.find(lease)?.begin() == true ? 1 : 0
}

/// Hands bytes to the program, for `posthouse_free`, and returns their number.
func copy(_ frames: [UInt8], to out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>)
  -> Int
{
  copy(joining: [frames], to: out)
}

private func copy(
  joining runs: [[UInt8]], to out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>
) -> Int {
  let count: Int = runs.reduce(0) { $0 + $1.count }
  var next: UnsafeMutablePointer<UInt8>? = count == 0 ? nil : .allocate(capacity: count)
  out.pointee = next
  for run in runs {
    next?.initialize(from: run, count: run.count)
    next? += run.count
  }
  return count
}

@_cdecl("posthouse_port_notify")
public func posthousePortNotify(
  _ port: Int32, _ function: CallbackFunction?, _ context: UnsafeMutableRawPointer?
) {
  SkillPort.find(port)?.notify(
    function.map { Callback(function: $0, context: context, number: Int64(port)) })
}

@_cdecl("posthouse_notify")
public func posthouseNotify(
  _ ticket: Int64, _ function: CallbackFunction?, _ context: UnsafeMutableRawPointer?
) {
  Calls.shared.notify(
    ticket, function.map { Callback(function: $0, context: context, number: ticket) })
}

@_cdecl("posthouse_cancel")
public func posthouseCancel(_ ticket: Int64) { Calls.shared.cancel(ticket) }

@_cdecl("posthouse_free")
public func posthouseFree(_ out: UnsafeMutablePointer<UInt8>?) { out?.deallocate() }
