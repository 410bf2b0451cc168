// A library for LD_PRELOAD that counts a process's calls of the Swift runtime, malloc and memcpy. The counts are in the file
// $CALL_COUNTERS/PID, which call_counters.py reads. Calls within one library are not seen, so they are lower bounds.
// The library requires clang, for Swift's calling convention.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

// The order is that of Counts in call_counters.py.
enum { REFERENCES, ALLOCATIONS, HASHES, COPIED_BYTES, LARGE_COPIES, COUNTERS };

// A copy of this size is a large struct or a batch, as the requests are smaller.
#define LARGE_COPY_BYTES 2048

// Other libraries allocate before `start` runs.
static uint64_t early_counts[COUNTERS];
static uint64_t *counts = early_counts;

static void add(int counter, uint64_t amount) { __atomic_fetch_add(&counts[counter], amount, __ATOMIC_RELAXED); }

__attribute__((constructor)) static void start(void) {
  char path[4096];
  snprintf(path, sizeof path, "%s/%d", getenv("CALL_COUNTERS"), getpid());
  int file = open(path, O_RDWR | O_CREAT | O_TRUNC, 0600);
  if (file < 0 || ftruncate(file, sizeof early_counts) != 0) abort();
  void *shared = mmap(NULL, sizeof early_counts, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (shared == MAP_FAILED) abort();
  counts = shared;
  close(file);
}

// Defines the function `symbol`, which adds 1 to a counter and calls the function that it hides.
#define COUNTED(counter, name, symbol, result, parameters, arguments) \
  result name parameters __asm__(symbol);                             \
  result name parameters {                                            \
    static __typeof__(name) *hidden;                                  \
    if (!hidden) hidden = dlsym(RTLD_NEXT, symbol);                   \
    add(counter, 1);                                                  \
    return hidden arguments;                                          \
  }

#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

COUNTED(REFERENCES, retain, "swift_retain", void *, (void *object), (object))
COUNTED(REFERENCES, release, "swift_release", void, (void *object), (object))
COUNTED(REFERENCES, retain_bridged, "swift_bridgeObjectRetain", void *, (void *object), (object))
COUNTED(REFERENCES, release_bridged, "swift_bridgeObjectRelease", void, (void *object), (object))
// Hasher._hash(seed:_:), which hashes one integer, and Hasher._finalize(), which ends any other hash.
COUNTED(HASHES, hash_integer, "$ss6HasherV5_hash4seed_S2i_s6UInt64VtFZ", SWIFT long, (long seed, uint64_t value), (seed, value))
COUNTED(HASHES, finalize_hash, "$ss6HasherV9_finalizeSiyF", SWIFT long, (SELF void *hasher), (hasher))

// dlsym itself calls these two, so they cannot look their originals up.
void *__libc_malloc(size_t size);

void *malloc(size_t size) {
  add(ALLOCATIONS, 1);
  return __libc_malloc(size);
}

void *memcpy(void *target, const void *source, size_t size) {
  add(COPIED_BYTES, size);
  if (size >= LARGE_COPY_BYTES) add(LARGE_COPIES, 1);
  return memmove(target, source, size);
}
