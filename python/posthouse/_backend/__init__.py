"""The client core behind the package, and the ways to wait for its answers."""
