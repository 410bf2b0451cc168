#pragma once

// Gives the text to the host, and traps.
_Noreturn void module_fail(const char *text);
