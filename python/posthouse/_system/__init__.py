"""The differences between Linux, macOS and Windows: files, threads, signals and child processes."""
