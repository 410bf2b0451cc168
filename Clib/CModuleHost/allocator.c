// Keeps small freed blocks for Swift's next allocations, as glibc does. wasi-libc would merge and split them each time.
// This file also counts the bytes in use. The linker's option --wrap leads the calls here.
#include <malloc.h>
#include <stdlib.h>

#include "runtime.h"

// The lists hold about 2 MiB at most. The blocks of list `n` have `n * step` bytes or more.
enum { step = 4, largest = 512, most_blocks = 256, malloc_alignment = 16 };

static struct list {
  void **first;
  size_t count;
} lists[largest / step + 1];

static size_t used_bytes;

void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *block, size_t size);
void __real_free(void *block);

long module_used_bytes(void) { return used_bytes; }

// The size of a null pointer is 0.
static void *counted(void *block) {
  used_bytes += malloc_usable_size(block);
  return block;
}

void *__wrap_malloc(size_t size) { return counted(__real_malloc(size)); }

void *__wrap_calloc(size_t count, size_t size) { return counted(__real_calloc(count, size)); }

void *__wrap_realloc(void *block, size_t size) {
  size_t old_size = malloc_usable_size(block);
  void *moved = __real_realloc(block, size);
  if (moved) used_bytes -= old_size;
  return counted(moved);
}

void __wrap_free(void *block) {
  if (!block) return;
  size_t size = malloc_usable_size(block);
  used_bytes -= size;
  if (size > largest || lists[size / step].count == most_blocks) {
    __real_free(block);
    return;
  }
  struct list *list = &lists[size / step];
  *(void **)block = list->first;
  list->first = block;
  list->count++;
}

static void *reuse(size_t size) {
  // wasi-libc rounds a block up, so that it fills a multiple of the alignment together with a word for its size.
  size_t usable = __builtin_align_up(size + sizeof size, malloc_alignment) - sizeof size;
  if (size > largest || usable > largest) return NULL;
  struct list *list = &lists[usable / step];
  void **block = list->first;
  if (!block) return NULL;
  list->first = *block;
  list->count--;
  return block;
}

int __wrap_posix_memalign(void **out, size_t alignment, size_t size) {
  *out = alignment <= malloc_alignment ? reuse(size) : NULL;
  if (!*out) *out = aligned_alloc(alignment, size);
  if (!counted(*out)) module_fail("the module is out of memory");
  return 0;
}
