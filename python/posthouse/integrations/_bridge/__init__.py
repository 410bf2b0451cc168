"""Carries another protocol's requests over the calls of a skill."""
