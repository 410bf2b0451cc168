// These replace libsodium's core.c, which opens the system's generator and chooses code for the processor.
#include <sodium/core.h>

#include "../CModuleHost/runtime.h"

int sodium_init(void) { return 0; }

void sodium_misuse(void) { module_fail("libsodium was misused"); }
