// The cryptography of the WebAssembly module: SHA, HMAC and AES-GCM from BearSSL, and the rest from libsodium.
#pragma once

#include <sodium/crypto_sign_ed25519.h>
#include <sodium/utils.h>
#include <stdbool.h>

#define MODULE_SEED_BYTES 32

// `hash_bytes` chooses SHA-1 (20), SHA-256 (32), SHA-384 (48) or SHA-512 (64).
void module_hash(size_t hash_bytes, const void *data, size_t data_bytes, void *out);
void module_hmac(size_t hash_bytes, const void *key, size_t key_bytes, const void *head, size_t head_bytes, const void *data,
                 size_t data_bytes, void *out);

// Runs AES-GCM in place, with a nonce of 12 bytes. The tag follows the data. Returns false for a wrong tag.
bool module_gcm(bool seals, const void *key, size_t key_bytes, const void *nonce, const void *associated,
                size_t associated_bytes, void *data, size_t data_bytes);

// Accepts the same signatures as libcrypto.
bool module_ed25519_verify(const uint8_t *signature, const uint8_t *message, size_t message_bytes, const uint8_t *key);

void module_reseed(const void *seed);
void module_random(void *out, size_t count);
