#pragma once

// Gives the text to the host, and traps.
_Noreturn void module_fail(const char *text);

// Returns the bytes of all allocated blocks.
long module_used_bytes(void);
