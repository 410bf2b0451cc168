internal import Base
internal import CZstd

/// A piece can refer to the last 256 KiB of the pieces before it. The limit also bounds a decompressor's memory.
private let windowBits: Int32 = 18

/// Compresses the pieces of one stream. Each piece can be decompressed as soon as it arrives.
public final class ZstdCompressor {
  private let context: OpaquePointer

  public init() {
    guard let made = ZSTD_createCCtx() else { invariantFailure("libzstd is out of memory") }
    context = made
    ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, 1)
    ZSTD_CCtx_setParameter(context, ZSTD_c_windowLog, windowBits)
  }

  deinit { ZSTD_freeCCtx(context) }

  public func compress(_ piece: UnsafeRawBufferPointer) -> [UInt8] {
    var input: ZSTD_inBuffer = ZSTD_inBuffer(src: piece.baseAddress, size: piece.count, pos: 0)
    var compressed: [UInt8] = []
    var unflushed: Int = 0
    repeat {
      compressed += collectOutput(atMost: ZSTD_compressBound(piece.count)) {
        unflushed = ZSTD_compressStream2(context, &$0, &input, ZSTD_e_flush)
      }
      if ZSTD_isError(unflushed) != 0 { invariantFailure("libzstd cannot compress") }
    } while unflushed > 0
    return compressed
  }
}

/// Decompresses the pieces of one `ZstdCompressor`, in their order.
public final class ZstdDecompressor {
  private let context: OpaquePointer

  public init() {
    guard let made = ZSTD_createDCtx() else { invariantFailure("libzstd is out of memory") }
    context = made
    ZSTD_DCtx_setParameter(context, ZSTD_d_windowLogMax, windowBits)
  }

  deinit { ZSTD_freeDCtx(context) }

  /// Returns nil if the piece is malformed or holds more than `limit` bytes. The stream cannot go on after that.
  public func decompress(_ piece: UnsafeRawBufferPointer, limit: Int) -> [UInt8]? {
    var input: ZSTD_inBuffer = ZSTD_inBuffer(src: piece.baseAddress, size: piece.count, pos: 0)
    var status: Int = 0
    // Only an output with room to spare proves that libzstd holds nothing back.
    let plain: [UInt8] = collectOutput(atMost: limit + 1) {
      status = ZSTD_decompressStream(context, &$0, &input)
    }
    let isWhole: Bool = ZSTD_isError(status) == 0 && input.pos == input.size
    return isWhole && plain.count <= limit ? plain : nil
  }
}

private func collectOutput(atMost size: Int, _ write: (inout ZSTD_outBuffer) -> Void) -> [UInt8] {
  [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
    var output: ZSTD_outBuffer = ZSTD_outBuffer(dst: buffer.baseAddress, size: size, pos: 0)
    write(&output)
    count = output.pos
  }
}
