// The imports of the WebAssembly module. docs/specification/module-interface.md describes each.
#pragma once

#define HOST(name) __attribute__((import_module("host"), import_name(#name))) host_##name

long HOST(ask)(const void *json, long json_bytes, const void *data, long data_bytes);
void HOST(answer)(void *out);
int HOST(withdraw)(double lease);
void HOST(hmac)(const void *key, long key_bytes, const void *head, long head_bytes, const void *data, long data_bytes, void *out);
int HOST(gcm)(int seals, const void *key, const void *nonce, const void *associated, long associated_bytes, void *data,
              long data_bytes);
void HOST(print)(const void *text, long text_bytes);
