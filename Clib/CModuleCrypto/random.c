// Random bytes from libsodium's seeded generator. Each draw replaces the seed, so the memory does not reveal earlier draws.
#include <sodium/randombytes.h>
#include <string.h>

#include "../CModuleHost/runtime.h"
#include "crypto.h"

_Static_assert(MODULE_SEED_BYTES == randombytes_SEEDBYTES, "a turn brings one seed");

static uint8_t state[MODULE_SEED_BYTES];
static bool is_seeded;

// The old state is mixed in, so a host that repeats a seed does not repeat a nonce.
void module_reseed(const void *seed) {
  for (size_t index = 0; index < sizeof state; index++) state[index] += ((const uint8_t *)seed)[index];
  is_seeded = true;
}

void module_random(void *out, size_t count) {
  if (!is_seeded) module_fail("random bytes were drawn before the first seed");
  uint8_t seeds[2][MODULE_SEED_BYTES];
  randombytes_buf_deterministic(seeds, sizeof seeds, state);
  memcpy(state, seeds[0], sizeof state);
  if (count <= sizeof seeds[1]) {
    memcpy(out, seeds[1], count);
  } else {
    randombytes_buf_deterministic(out, count, seeds[1]);
  }
  sodium_memzero(seeds, sizeof seeds);
}

// Swift draws the seed of its hash tables here, and the numbers of `SystemRandomNumberGenerator`.
void arc4random_buf(void *out, size_t count) { module_random(out, count); }
