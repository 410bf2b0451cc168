"""The runner behind ops/dev/test. It runs the rows of the table of checks, and stores their results."""
