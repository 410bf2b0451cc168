// Hashes, MACs and AES-GCM by BearSSL's constant-time code. No key stays behind in a context.
#include <bearssl.h>

#include "crypto.h"

enum { nonce_bytes = 12 };

static const br_hash_class *hash_of(size_t hash_bytes) {
  switch (hash_bytes) {
    case br_sha1_SIZE: return &br_sha1_vtable;
    case br_sha256_SIZE: return &br_sha256_vtable;
    case br_sha384_SIZE: return &br_sha384_vtable;
    case br_sha512_SIZE: return &br_sha512_vtable;
    default: __builtin_trap();
  }
}

void module_hash(size_t hash_bytes, const void *data, size_t data_bytes, void *out) {
  const br_hash_class *hash = hash_of(hash_bytes);
  br_hash_compat_context context;
  hash->init(&context.vtable);
  hash->update(&context.vtable, data, data_bytes);
  hash->out(&context.vtable, out);
  sodium_memzero(&context, sizeof context);
}

void module_hmac(size_t hash_bytes, const void *key, size_t key_bytes, const void *head, size_t head_bytes, const void *data,
                 size_t data_bytes, void *out) {
  br_hmac_key_context keyed;
  br_hmac_context mac;
  br_hmac_key_init(&keyed, hash_of(hash_bytes), key, key_bytes);
  br_hmac_init(&mac, &keyed, 0);
  br_hmac_update(&mac, head, head_bytes);
  br_hmac_update(&mac, data, data_bytes);
  br_hmac_out(&mac, out);
  sodium_memzero(&keyed, sizeof keyed);
  sodium_memzero(&mac, sizeof mac);
}

bool module_gcm(bool seals, const void *key, size_t key_bytes, const void *nonce, const void *associated,
                size_t associated_bytes, void *data, size_t data_bytes) {
  uint8_t *tag = (uint8_t *)data + data_bytes;
  br_aes_ct64_ctr_keys aes;
  br_gcm_context gcm;
  br_aes_ct64_ctr_init(&aes, key, key_bytes);
  br_gcm_init(&gcm, &aes.vtable, br_ghash_ctmul64);
  br_gcm_reset(&gcm, nonce, nonce_bytes);
  br_gcm_aad_inject(&gcm, associated, associated_bytes);
  br_gcm_flip(&gcm);
  br_gcm_run(&gcm, seals, data, data_bytes);
  if (seals) br_gcm_get_tag(&gcm, tag);
  bool is_authentic = seals || br_gcm_check_tag(&gcm, tag);
  sodium_memzero(&aes, sizeof aes);
  sodium_memzero(&gcm, sizeof gcm);
  return is_authentic;
}
