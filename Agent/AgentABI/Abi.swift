internal import AgentKit
internal import FoundationEssentials

// AgentKit for other languages, in thirteen functions. A call begins with `posthouse_call` and is waited for in short turns, so
// that the caller's own runtime can run signal handlers between them. A later version only adds functions, methods
// and fields.
//
//     int32_t posthouse_version(void);
//     int64_t posthouse_call(const char *method, const char *json, const uint8_t *data, size_t count);
//     int32_t posthouse_wait(int64_t ticket, int32_t milliseconds, uint8_t **out, size_t *count);
//     void    posthouse_cancel(int64_t ticket);
//     void    posthouse_free(uint8_t *out);
//     // since version 2:
//     int64_t posthouse_post(int64_t channel, const uint8_t *data, size_t count, int32_t synced);
//     int32_t posthouse_places(const int64_t *tickets, int32_t count, int64_t *places);
//     int64_t posthouse_messages(int64_t channel, int32_t most);
//     void    posthouse_read(int64_t channel, int32_t count);
//     // since version 3:
//     int64_t posthouse_take(int64_t channel, int32_t most);
//     // since version 4:
//     int64_t posthouse_take_with_members(int64_t channel, int32_t most);
//     // since version 5; `SkillPort.swift` explains them:
//     int32_t posthouse_port_send(int32_t port, const uint8_t *frames, size_t count);
//     size_t  posthouse_port_take(int32_t port, uint8_t **out);
//
// `posthouse_wait` gives 0: not yet, 1: done, 2: a fault. `out` is the length of a JSON object (4 bytes, little-endian), the
// object, and data behind it. Ticket 0 stands for all calls: its answer is `{"tickets": [...]}`, those that have ended since it
// was last asked for; one thread can so wait for many.
//
// `posthouse_post` is the method `send` for many messages: they go out in the order of its calls, and the caller bounds how
// many have no answer yet. `posthouse_places` takes the answers of the first of these tickets that were sent, and returns how
// many. `posthouse_messages` is the method `next` for several messages: the data is, of each, its place (8 bytes), its sender's
// name and its own data, with 4 bytes of length before both, little-endian. `posthouse_read` says that the program has dealt with
// so many more of them, the oldest first; the next `posthouse_messages` or `next` says it of all. `posthouse_take` is the same
// without that. Whatever was not dealt with comes again after a close or a crash. The fault `messages_lost` stands among the
// messages, and counts as one of them.
//
// `posthouse_take_with_members` is `posthouse_take` with other data: of each message its place (8 bytes), the lengths of its
// origin and of its data (4 bytes each), its origin and its data. An origin is the JSON object `{"sender": ..., "member": ...}`;
// an empty one stands for that of the message before it in the same answer. `Members.swift` has the fields of a member.

@_cdecl("posthouse_version")
public func posthouseVersion() -> Int32 { 5 }

@_cdecl("posthouse_call")
public func posthouseCall(
  _ method: UnsafePointer<CChar>, _ json: UnsafePointer<CChar>, _ data: UnsafePointer<UInt8>?,
  _ count: Int
) -> Int64 {
  let (method, json) = (String(cString: method), String(cString: json))
  let bytes = data.map { Array(UnsafeBufferPointer(start: $0, count: count)) } ?? []
  return Calls.shared.begin(method, json, bytes)
}

@_cdecl("posthouse_wait")
public func posthouseWait(
  _ ticket: Int64, _ milliseconds: Int32, _ out: UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>,
  _ count: UnsafeMutablePointer<Int>
) -> Int32 {
  guard let answer = Calls.shared.wait(ticket, milliseconds) else { return 0 }
  let size = UInt32(answer.json.count)
  let bytes =
    [0, 8, 16, 24].map { UInt8(truncatingIfNeeded: size >> $0) } + answer.json + answer.data
  let copy = UnsafeMutablePointer<UInt8>.allocate(capacity: bytes.count)
  copy.initialize(from: bytes, count: bytes.count)
  out.pointee = copy
  count.pointee = bytes.count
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
  let frames = SkillPort.find(port)?.take() ?? []
  out.pointee = frames.isEmpty ? nil : .allocate(capacity: frames.count)
  out.pointee?.initialize(from: frames, count: frames.count)
  return frames.count
}

@_cdecl("posthouse_cancel")
public func posthouseCancel(_ ticket: Int64) { Calls.shared.cancel(ticket) }

@_cdecl("posthouse_free")
public func posthouseFree(_ out: UnsafeMutablePointer<UInt8>?) { out?.deallocate() }
