"""The parts of ``posthouse-http-worker``."""
