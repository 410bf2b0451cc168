"""The parts of ``posthouse-gateway``. docs/internals/gateway.md explains how they fit together."""
