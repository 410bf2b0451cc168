internal import CLibcrypto

package enum CryptoLibrary {
  /// Turns OpenSSL's exit handler off: a program may exit while an agent's threads still encrypt, and the handler would free
  /// their state. The option counts only in a process's first call of OpenSSL.
  package static func prepare() { OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil) }
}
