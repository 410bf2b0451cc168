"""The parts of ``posthouse-gateway``. docs/internals/bridges.md explains how they fit together.

ops/dev/gen_gateway_docs.py quotes the docstrings of the routes, and of the modules that it lists, for users."""
