internal import CModuleCrypto
internal import CModuleHost
internal import Digest
internal import ModuleHost

extension CipherSuite {
  public func hash(_ content: [UInt8]) -> [UInt8] { digest(of: content, count: hashBytes) }

  /// Writes the HMAC of `head` followed by `data`. `out` may overlap `data`.
  func hmac(
    _ key: UnsafeRawBufferPointer, after head: [UInt8], _ data: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) {
    if data.count >= HostProcess.current.bulkBytes, parts.hash == .sha256 {
      host_hmac(
        key.baseAddress, key.count, head, head.count, data.baseAddress, data.count, out.baseAddress)
    } else {
      module_hmac(
        hashBytes, key.baseAddress, key.count, head, head.count, data.baseAddress, data.count,
        out.baseAddress)
    }
  }
}
