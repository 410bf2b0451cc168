// The addon is loaded with RTLD_DEEPBIND (src/native.ts says why), so its libraries find glibc's symbols before those that the
// process uses in their place. The definitions here come first in that search order, and lead back to the process's.
#include <dlfcn.h>
#include <stddef.h>
#include <string.h>

static void *process_symbol(const char *name) { return dlsym(dlopen(NULL, RTLD_NOW), name); }

// With a preloaded allocator, such as jemalloc, the libraries would free what strdup has allocated in the wrong heap.
// The first call may come from a library's constructor, before that of this file.
#define TARGET(name)                                          \
  ({                                                          \
    static _Atomic(__typeof__(&name)) found;                  \
    if (!found) found = process_symbol(#name);                \
    found;                                                    \
  })

void *malloc(size_t size) { return TARGET(malloc)(size); }
void *calloc(size_t count, size_t size) { return TARGET(calloc)(count, size); }
void *realloc(void *block, size_t size) { return TARGET(realloc)(block, size); }
void *aligned_alloc(size_t alignment, size_t size) { return TARGET(aligned_alloc)(alignment, size); }
void *memalign(size_t alignment, size_t size) { return TARGET(memalign)(alignment, size); }
int posix_memalign(void **block, size_t alignment, size_t size) { return TARGET(posix_memalign)(block, alignment, size); }
size_t malloc_usable_size(void *block) { return TARGET(malloc_usable_size)(block); }
void free(void *block) { TARGET(free)(block); }

// The `node` program has its own `environ` (a copy relocation), and glibc's stays NULL, on which Swift's runtime crashes.
// This one is empty for the libraries' constructors, and then a snapshot. getenv is not affected.
char **environ = (char *[]){NULL};

__attribute__((constructor)) static void copy_environment(void) {
  char **variables = *(char ***)process_symbol("environ");
  size_t count = 0;
  while (variables && variables[count]) count++;
  char **copy = count ? calloc(count + 1, sizeof *copy) : NULL;
  if (copy) environ = memcpy(copy, variables, count * sizeof *copy);
}
