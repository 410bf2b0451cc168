// A small process that removes one file when this process has exited, also by SIGKILL.
#pragma once

// Starts the janitor. Call it before any thread is started or secret is read: it forks. `argv` is that of main.
// Returns a descriptor for janitor_watch, or -1 with errno set.
int janitor_start(char *_Nullable *_Nonnull argv);

// Names the file. The janitor leaves it alone once another file has taken its path. Returns 0, or -1 with errno set.
int janitor_watch(int janitor, const char *_Nonnull path);
