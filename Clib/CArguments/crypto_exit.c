#include <openssl/crypto.h>

// Programs without libcrypto link this file too.
#pragma weak OPENSSL_init_crypto

// By default libcrypto frees its state in `exit`, while the threads of loops still use it. Only the first call of any of its
// functions can turn that off, so this runs before `main`.
__attribute__((constructor)) static void keep_crypto_at_exit(void) {
  if (OPENSSL_init_crypto) OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}
