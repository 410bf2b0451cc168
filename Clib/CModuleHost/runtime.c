// The functions that Embedded Swift and the C libraries expect, and that wasi-libc lacks or would answer through WASI.
#include "runtime.h"

#include <stdlib.h>
#include <string.h>

#include "host.h"

void module_fail(const char *text) {
  host_print(text, strlen(text));
  __builtin_trap();
}

void __assert_fail(const char *condition, const char *file, int line, const char *function) { module_fail(condition); }

// The linker calls this after each export, as for a program that exits. That of wasi-libc would flush standard output.
void __wasm_call_dtors(void) {}

const char *_swift_stdlib_strtod_clocale(const char *text, double *out) {
  char *end;
  *out = strtod(text, &end);
  return end;
}
