internal import Base
internal import CNghttp3
internal import Http

/// A decoded HEADERS frame.
struct FieldSection {
  var fields = HeaderFields()
  /// The frame was over the limits; `fields` holds only its start.
  var isTooLarge = false
}

/// QPACK (RFC 9204) without a dynamic table: no stream waits for another one's table update, and a connection keeps no state.
enum Qpack {
  static func encode(_ block: HeaderBlock) -> [UInt8] {
    let memory = nghttp3_mem_default()
    var encoder: OpaquePointer?
    let made = nghttp3_qpack_encoder_new(&encoder, 0, memory)
    invariant(made == 0, "no memory for QPACK")
    var prefix = nghttp3_buf()
    var lines = nghttp3_buf()
    var updates = nghttp3_buf()
    defer {
      for var buffer in [prefix, lines, updates] { nghttp3_buf_free(&buffer, memory) }
      nghttp3_qpack_encoder_del(encoder)
    }
    let fields = block.map {
      nghttp3_nv(
        name: $0.baseAddress, value: $1.baseAddress, namelen: $0.count, valuelen: $1.count, flags: 0
      )
    }
    let code = withExtendedLifetime(block) {
      nghttp3_qpack_encoder_encode(encoder, &prefix, &lines, &updates, 0, fields, fields.count)
    }
    invariant(code == 0, "no memory for QPACK")
    var section = Array(UnsafeBufferPointer(start: prefix.pos, count: nghttp3_buf_len(&prefix)))
    section += UnsafeBufferPointer(start: lines.pos, count: nghttp3_buf_len(&lines))
    return section
  }

  static func decode(_ encoded: [UInt8]) throws(Http3Fault) -> FieldSection {
    var decoder: OpaquePointer?
    var context: OpaquePointer?
    guard nghttp3_qpack_decoder_new(&decoder, 0, 0, nghttp3_mem_default()) == 0,
      nghttp3_qpack_stream_context_new(&context, 0, nghttp3_mem_default()) == 0
    else { invariantFailure("no memory for QPACK") }
    defer {
      nghttp3_qpack_stream_context_del(context)
      nghttp3_qpack_decoder_del(decoder)
    }
    var section = FieldSection()
    var rest = encoded[...]
    while !section.isTooLarge {
      var field = nghttp3_qpack_nv()
      var flags: UInt8 = 0
      let used = rest.withUnsafeBufferPointer {
        nghttp3_qpack_decoder_read_request(
          decoder, context, &field, &flags, $0.baseAddress, $0.count, 1)
      }
      if used == Int(NGHTTP3_ERR_QPACK_HEADER_TOO_LARGE) {
        section.isTooLarge = true
        break
      }
      if used < 0 { throw .decompressionFailed }
      if flags & UInt8(NGHTTP3_QPACK_DECODE_FLAG_EMIT) == 0 { break }
      rest = rest.dropFirst(used)
      try add(field, to: &section)
    }
    return section
  }

  private static func add(_ field: nghttp3_qpack_nv, to section: inout FieldSection)
    throws(Http3Fault)
  {
    defer {
      nghttp3_rcbuf_decref(field.name)
      nghttp3_rcbuf_decref(field.value)
    }
    let name = nghttp3_rcbuf_get_buf(field.name)
    let raw = nghttp3_rcbuf_get_buf(field.value)
    let value = UnsafeRawBufferPointer(start: raw.base, count: raw.len)
    // nghttp3's check of values also refuses blanks around them, which the HTTP/2 side allows.
    // nghttp3 1.8 accepts upper case in a name, which RFC 9114 section 4.2 forbids.
    let upperCase = UInt8(ascii: "A")...UInt8(ascii: "Z")
    guard nghttp3_check_header_name(name.base, name.len) != 0,
      !UnsafeBufferPointer(start: name.base, count: name.len).contains(where: upperCase.contains),
      value.allSatisfy({ $0 == 9 || ($0 >= 0x20 && $0 != 0x7F) })
    else { throw .messageError }
    section.isTooLarge = !section.fields.hasFreeSpace(for: name.len + value.count)
    if section.isTooLarge { return }
    section.fields.append(UnsafeRawBufferPointer(start: name.base, count: name.len), value)
  }
}
