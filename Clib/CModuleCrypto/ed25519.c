// Natively, libcrypto verifies credentials. It accepts points of small order, as RFC 8032 does, and libsodium refuses them.
// Both back ends must accept the same credentials, so this file compiles libsodium's verifier again, in its compatible mode.
#define CONFIGURED 1
#define ED25519_COMPAT
#define _crypto_sign_ed25519_verify_detached compatible_verify_prehashed
#define crypto_sign_ed25519_verify_detached compatible_verify
#define crypto_sign_ed25519_open compatible_open
#include <crypto_sign/ed25519/ref10/open.c>

#include "crypto.h"

bool module_ed25519_verify(const uint8_t *signature, const uint8_t *message, size_t message_bytes, const uint8_t *key) {
  // The compatible mode lacks the check that the scalar is below the group's order (RFC 8032 section 5.1.7).
  return sc25519_is_canonical(signature + 32) && compatible_verify(signature, message, message_bytes, key) == 0;
}
